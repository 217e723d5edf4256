export const SCREEN_CONSTRAINTS={video:{frameRate:{ideal:15}},audio:{channelCount:{ideal:2},echoCancellation:!1,noiseSuppression:!1,
autoGainControl:!1}},CAMERA_CONSTRAINTS={width:{ideal:640},height:{ideal:360}};const h={width:{ideal:1280},height:{ideal:720}},
c=720,g=270,l=17e5,m=25e5,f=15e4,p=540,R=5e3,S={4:"q",2:"h",1:"f"},r=new WeakSet,d=new WeakMap;export function allowUpgrade(n){
r.add(n)}async function T(n){r.delete(n)&&await n.applyConstraints(h).catch(()=>{})}function u(n){const{width:t=1280,height:e=c}=n.
getSettings();if(!r.has(n))return[t,e];const s=Math.min(t,e),i=Math.min(c,n.getCapabilities?.().height?.max??s);return[t,
e].map(o=>Math.round(o*Math.max(1,i/s)))}export function encodingsOf(n,t){if(t.kind==="audio")return[{}];const e=Math.min(
...u(t)),s=n==="screen",i=e<g?[1]:e<(s?p:c)?[2,1]:[4,2,1],o=a=>a>1&&a===i[0]?f:m/a**2;return i.map(a=>({rid:S[a],scaleResolutionDownBy:a,
maxBitrate:Math.round(s?o(a):l*(e/a/c)**1.75),scalabilityMode:"L1T3"}))}export const canReuse=(n,t)=>[1,t.length].includes(
n.getParameters().encodings.length);export async function setEncodings(n,t){const e=n.getParameters(),s=t.slice(-e.encodings.
length);e.encodings=e.encodings.map(({rid:i},o)=>({...s[o],...i&&{rid:i}})),await n.setParameters(e).catch(()=>{})}function w(n,t){
const[e,s]=u(t);return n.getParameters().encodings.map(({rid:i="",scaleResolutionDownBy:o=1,maxBitrate:a})=>({rid:i,scaleResolutionDownBy:o,
...a&&{maxBitrate:a},scaleResolutionDownTo:{maxWidth:Math.round(e/o),maxHeight:Math.round(s/o)}}))}async function E(n){const t=n.
getParameters(),[e,...s]=t.encodings;!e||s.length>0||(e.scaleResolutionDownBy??1)===1||(e.scaleResolutionDownBy=1,delete e.
maxBitrate,await n.setParameters(t))}export function sendUpTo(n,t){const{encodings:e}=n.getParameters();if(e.length<2)return;
clearTimeout(d.get(n));const s=e.some(({active:i},o)=>i!==!1&&o>Math.max(0,t));d.set(n,setTimeout(()=>{M(n,Math.max(0,t))},
s?R:0))}async function M(n,t){const e=n.getParameters();for(const[s,i]of e.encodings.entries())i.active=s<=t;await n.setParameters(
e).catch(()=>{})}export class SimulcastState{client;#t=!1;#e=new WeakMap;constructor(t){this.client=t}readAnswer(t){this.#t=
/^a=simulcast:recv [^;\s]+;/m.test(t)}encodingsToAnnounce(t,e){const s=this.#t&&t.kind==="video"?w(e,t.track):[];return this.#e.
set(t,s),s}async raiseResolution(t,e){if(t.kind==="audio")return;if(!this.#t)return E(e).catch(()=>{});await T(t.track);
const s=JSON.stringify(this.#e.get(t)),i=this.encodingsToAnnounce(t,e);JSON.stringify(i)===s||i.length===0||await this.client.
call("changeEncoding",{id:t.producer,encodings:i}).catch(()=>{})}}
