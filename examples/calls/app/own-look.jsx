import { StrictMode, useState } from "react";
import { createRoot } from "react-dom/client";
import { Tile, useCall } from "palaver-rtc/react";

function Call({ query }) {
  const token = () => fetch(`/token?${query}`).then((answer) => (answer.ok ? answer.text() : Promise.reject(Error(`HTTP ${answer.status}`))));
  const { state, error, participants, you, toggle } = useCall({ url: "ws://127.0.0.1:7880/v1", room: "garden", token });
  return <main>
    <p role="status">{error?.message ?? state}</p>
    {participants.map((who) => <Tile key={who.id} who={who} style={{ maxWidth: "20rem" }} />)}
    {you && <button onClick={() => toggle("microphone")}>{you.on.microphone ? "Mute" : "Unmute"}</button>}
  </main>;
}

function Door() {
  const [query, setQuery] = useState(null);
  const join = (form) => setQuery(new URLSearchParams({ name: form.get("name"), page: crypto.randomUUID() }));
  return query ? <Call query={query} /> : <form action={join}><label>Your name <input name="name" required /></label> <button>Join</button></form>;
}
createRoot(document.getElementById("root")).render(<StrictMode><Door /></StrictMode>);
