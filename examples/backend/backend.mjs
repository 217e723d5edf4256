import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { Admin, BadSignature, makeToken, readWebhook } from "palaver-rtc/server";

const { SECRET, ADMIN_TOKEN } = process.env;
const users = { u1: { name: "Anna", role: "moderator" }, u2: { name: "Ben" } }; // your accounts, by a unique id
const admin = new Admin("http://127.0.0.1:7881", ADMIN_TOKEN);

async function handle({ event, participant, room }) {
  console.log(event, participant?.name ?? "");
  if (event !== "participant_left" || participant.role !== "moderator") return;
  await admin.close(room.name).catch((error) => {
    if (error.reason !== "not_found") throw error; // the room has ended already
  });
}

async function answer(request) {
  if (request.method === "POST") {
    await handle(await readWebhook(await text(request), request.headers.authorization, { app: SECRET }));
    return "";
  }
  const user = request.url.replace("/token/", ""); // in a real app, take the user of the login session
  return Object.hasOwn(users, user) ? makeToken("app", SECRET, user, "lesson", users[user]) : null;
}

createServer(async (request, response) => {
  try {
    const body = await answer(request);
    response.writeHead(body === null ? 404 : 200).end(body);
  } catch (error) {
    console.error(error);
    response.writeHead(error instanceof BadSignature ? 401 : 500).end();
  }
}).listen(8000, "127.0.0.1");
