/** Calls functions of palaver-rtc/server, given on standard input as a list of [name, ...arguments]. Methods of Admin start with the arguments of
 * its constructor. */
import { text } from "node:stream/consumers";
import * as server from "../../../clients/js/dist/server.js";

const answers = [];
for (const [name, ...given] of JSON.parse(await text(process.stdin))) {
  const [owner, method] = name.split(".");
  const result = method ? new server.Admin(...given.shift())[method](...given) : server[owner](...given); // none throws: all reject
  try {
    answers.push({ result: await result });
  } catch ({ name, message, reason, status }) {
    answers.push({ error: { name, message, reason, status } });
  }
}
console.log(JSON.stringify(answers));
