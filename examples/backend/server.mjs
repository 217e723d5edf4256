import { createServer } from "node:http";
import { Admin, makeToken } from "palaver-rtc/server";

const { SECRET, ADMIN_TOKEN } = process.env;
const admin = new Admin("http://127.0.0.1:7881", ADMIN_TOKEN);

createServer(async ({ url }, response) => {
  if (url === "/rooms") return response.end(JSON.stringify(await admin.rooms()));
  response.end(await makeToken("app", SECRET, url.slice(1), "garden")); // in a real app, the user of the login session
}).listen(8000, "127.0.0.1");
