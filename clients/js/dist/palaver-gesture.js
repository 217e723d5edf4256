const o=["touchend","click","keydown"];export function onGesture(e){const t=new AbortController;for(const n of o)addEventListener(
n,e,{capture:!0,passive:!0,signal:t.signal});return()=>t.abort()}
