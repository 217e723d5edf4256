import { useState } from "react";
import { createRoot } from "react-dom/client";
import { Preview, Tile, useCall, useDevices } from "palaver-rtc/react";

const token = location.hash.slice(1); // a guest's invitation, or the host's token

function Consultation({ name, devices }) {
  const where = { url: "ws://127.0.0.1:7880/v1", room: "consultation", token, name, devices };
  const { state, error, problem, participants, guests, messages, admit, say } = useCall(where);
  if (state === "knocking") return <p role="status">Please wait. The host will let you in.</p>;
  return <main>
    <p role="status">{(error ?? problem)?.message ?? state}</p>
    {guests.map(({ identity, name }) =>
      <p key={identity}>{name} is waiting. <button onClick={() => admit(identity)}>Let in</button></p>)}
    {participants.map((who) => <Tile key={who.id} who={who} style={{ width: "20rem" }} />)}
    <ul>{messages.map(({ id, name, text }) => <li key={id}>{name}: {text}</li>)}</ul>
    <form action={(form) => say(form.get("text"))}>
      <label>Message <input name="text" required /></label> <button>Send</button>
    </form>
  </main>;
}

function Door() {
  const { devices } = useDevices();
  const [name, setName] = useState("");
  if (name) return <Consultation name={name} devices={devices} />;
  return <main>
    <Preview devices={devices} auto />
    <form action={(form) => setName(form.get("name"))}>
      <label>Your name <input name="name" required /></label> <button>Enter</button>
    </form>
  </main>;
}
createRoot(document.getElementById("root")).render(<Door />);
