/** Calls in React, one for each path of the page; its query has the props. */
import { StrictMode, useState } from "react";
import { createRoot } from "react-dom/client";
import { Conference, Preview, Tile, useCall, useDevices } from "palaver-rtc/react";

interface Given {
  url: string;
  token: string;
  newer?: string;
}

/** A call of one's own: the preview and the call have the same devices. */
function Own({ url, token, newer = token }: Given) {
  const { devices, on, toggle } = useDevices();
  const [current, setCurrent] = useState("");
  const { state, participants, absence, confirmDevices, toggle: toggleSent } = useCall({ url, token: current, name: "Anna", devices });
  return <main>
    <p role="status">{state}</p>
    <button onClick={() => toggle("camera")}>{on.camera ? "Hide" : "Show"}</button>
    {!current && <Preview devices={devices} auto />}
    <button onClick={() => setCurrent(token)}>Enter</button>
    <button onClick={() => setCurrent(newer)}>Renew</button>
    <button onClick={() => toggleSent("camera")}>Video</button>
    {absence && <button onClick={() => confirmDevices(true)}>{absence.reason}: {absence.sources.join(" ")}</button>}
    {participants.map((who) => <Tile key={who.peer} who={who} />)}
  </main>;
}

function Ready({ url, token, newer = token }: Given) {
  const [current, setCurrent] = useState(token);
  const [log, setLog] = useState<string[]>([]);
  const add = (line: string) => setLog((lines) => [...lines, line]);
  return <>
    <Conference url={url} token={current} name="Anna" camera={false} preview={false} auto className="large"
      onJoined={({ client }) => add(`joined ${client?.room?.id}`)} onLeft={({ error }) => add(`left ${error?.message ?? ""}`)} />
    <button onClick={() => setCurrent(newer)}>Renew</button>
    <pre>{log.join("\n")}</pre>
  </>;
}

/** A call with tiles for "p0" to "p9", of which only that of "p0" is visible. The other cameras are counted, as by a recorder. */
function Paged({ url, token }: Given) {
  const { tiles } = useCall({ url, token, microphone: false, camera: false });
  const hasTile = ({ identity }: { identity: string }) => identity.length === 2;
  return <main>
    <p role="status">{tiles.filter((who) => !hasTile(who) && who.tracks.camera).length}</p>
    {tiles.filter(hasTile).map((who) => <Tile key={who.id} who={who} hidden={who.identity !== "p0"} />)}
  </main>;
}

/** A call by the site's cookie, which waits for the login. */
function LoggedIn({ url }: Given) {
  const [cookie, setCookie] = useState(false);
  const { state, you, error } = useCall({ url, room: "garden", cookie, microphone: false, camera: false });
  return <main>
    <p role="status">{state} {you?.identity} {error?.message}</p>
    <input type="checkbox" onChange={(event) => setCookie(event.target.checked)} />
  </main>;
}

const Plain = ({ url, token }: Given) => <palaver-call url={url} token={token} preview="off" className="plain" onClick={(event) => event.currentTarget.join()} />;

/** What the types refuse. */
export const wrong = [
  // @ts-expect-error: a device is "off", or the attribute is left out
  <palaver-call url="ws://localhost/v1" camera="on" />,
  // @ts-expect-error: a preview has no address
  <palaver-preview url="ws://localhost/v1" />,
];

const given = Object.fromEntries(new URLSearchParams(location.search)) as unknown as Given;
const App = { "/own": Own, "/ready": Ready, "/paged": Paged, "/cookie": LoggedIn, "/plain": Plain }[location.pathname] ?? Own;
createRoot(document.getElementById("root") as HTMLElement).render(<StrictMode><App {...given} /></StrictMode>);
