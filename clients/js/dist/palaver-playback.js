const t=new Set;let o="";export const canChooseSpeaker=()=>"setSinkId"in(globalThis.HTMLMediaElement?.prototype??{}),chosenSpeaker=()=>o;
export function playThroughSpeaker(e){return t.add(e),restoreSpeaker(e),()=>{t.delete(e)}}export function restoreSpeaker(e){
o&&t.has(e)&&r(e)}export function chooseSpeaker(e){o=e,t.forEach(r)}function r(e){e.setSinkId?.(o).catch(()=>{})}const c=[
"touchend","click","keydown"];export function onGesture(e){const n=new AbortController;for(const s of c)addEventListener(
s,e,{capture:!0,passive:!0,signal:n.signal});return()=>n.abort()}
