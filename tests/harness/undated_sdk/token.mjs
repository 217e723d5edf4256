// Print a token of livekit-server-sdk 2.15.0, which has no time of issue. Arguments: key, secret, identity, and grants as JSON.
import { AccessToken } from "livekit-server-sdk";

const [key, secret, identity, grants] = process.argv.slice(2);
const token = new AccessToken(key, secret, { identity });
token.addGrant(JSON.parse(grants));
console.log(await token.toJwt());
