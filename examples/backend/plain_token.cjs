const now = Math.floor(Date.now() / 1000);
const claims = { iss: "prod", sub: "alice", iat: now, exp: now + 3600, video: { room: "demo", roomJoin: true } };
const part = (value) => Buffer.from(JSON.stringify(value)).toString("base64url");
const signed = `${part({ alg: "HS256", typ: "JWT" })}.${part(claims)}`;
console.log(`${signed}.${require("node:crypto").createHmac("sha256", process.env.SECRET).update(signed).digest("base64url")}`);
