const o=new Set;let t="";export const canChooseSpeaker=()=>"setSinkId"in(globalThis.HTMLMediaElement?.prototype??{}),chosenSpeaker=()=>t;
export function playThroughSpeaker(e){return o.add(e),restoreSpeaker(e),()=>{o.delete(e)}}export function restoreSpeaker(e){
t&&o.has(e)&&n(e)}export function chooseSpeaker(e){t=e,o.forEach(n)}function n(e){e.setSinkId?.(t).catch(()=>{})}
