import { callOf, Palaver } from "palaver-rtc";

const $ = (id) => document.getElementById(id);
const client = new Palaver("ws://127.0.0.1:7880/v1");
const page = crypto.randomUUID();

function show(track, isMine = false) {
  const element = document.createElement(track.kind); // video or audio
  element.srcObject = new MediaStream([track]);
  element.autoplay = element.playsInline = true;
  element.muted = isMine;
  $("faces").append(element);
  return element;
}

function write(who, text) {
  const line = document.createElement("li");
  line.textContent = `${who}: ${text}`;
  $("talk").append(line);
}

function showOthers(call) {
  const shown = new Map(); // whose and what → element
  call.on("track", ({ peer, source, track }) => shown.set(`${peer} ${source}`, show(track)));
  call.on("trackEnded", ({ peer, source }) => shown.get(`${peer} ${source}`)?.remove());
  call.start();
}

client.on("message", ({ from, identity, data }) => write(client.peers.get(from)?.name ?? identity, data));
client.on("state", ({ state, error }) => ($("state").textContent = error?.message ?? state));

$("door").onsubmit = async (event) => {
  event.preventDefault();
  const name = $("door").elements.name.value;
  const token = async () => {
    const answer = await fetch(`/token?${new URLSearchParams({ name, page })}`);
    if (!answer.ok) throw new Error(`/token answers with HTTP ${answer.status}`);
    return answer.text();
  };
  await client.join({ room: "garden", token });
  const call = callOf(client); // over the node or from one to the other, as the room has it
  showOthers(call);
  call.on("absence", () => { // after a sleep, for example: the call has muted your devices
    const button = document.body.appendChild(document.createElement("button"));
    button.textContent = "Turn microphone and camera on again";
    button.onclick = () => (button.remove(), call.resumeSending());
  });
  $("door").hidden = true;
  $("say").hidden = false;
  const devices = await navigator.mediaDevices.getUserMedia({ audio: true, video: true });
  const [microphone, camera] = [devices.getAudioTracks()[0], devices.getVideoTracks()[0]];
  show(camera, true);
  await call.publish({ microphone, camera });
};

$("say").onsubmit = async (event) => {
  event.preventDefault();
  const data = $("say").elements.text.value;
  await client.say(data, { keep: true }); // who comes later reads it, too
  write("you", data);
  $("say").reset();
};
