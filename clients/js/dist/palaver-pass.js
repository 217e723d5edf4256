import{newId as r}from"./palaver-requests.js";import{store as n,load as a}from"./palaver-storage.js";const l=/^\w{18}$/,
c="palaver.guest.",g=500;export const isInvitation=s=>l.test(s);export async function takePass(s){const o=c+s;let t=a(o,
"sessionStorage")||(globalThis.navigator?.locks?a(o):""),e=t&&await i(o+t);return e||(t=r(),e=await i(o+t)),globalThis.document&&
(n(o,t,"sessionStorage"),a(o)||n(o,t)),{text:`${s}~${t}`,release:e||(()=>{})}}const i=s=>new Promise(o=>{if(!globalThis.
document||!navigator.locks)return o(()=>{});const t=()=>new Promise(e=>o(e));navigator.locks.request(s,{signal:AbortSignal.
timeout(g)},t).catch(()=>o(null))});
