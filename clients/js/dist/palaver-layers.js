export const SCREEN_CONSTRAINTS={video:{frameRate:{ideal:15}},audio:{channelCount:{ideal:2},echoCancellation:!1,noiseSuppression:!1,
autoGainControl:!1}},CAMERA_CONSTRAINTS={width:{ideal:640},height:{ideal:360}};const u={width:{ideal:1280},height:{ideal:720}},
c=720,g=270,l=17e5,m=25e5,f=15e4,p=540,R=5e3,S={4:"q",2:"h",1:"f"},r=new WeakSet,d=new WeakMap;export function allowUpgrade(n){
r.add(n)}async function T(n){r.delete(n)&&await n.applyConstraints(u).catch(()=>{})}function h(n){const{width:t=1280,height:e=c}=n.
getSettings();if(!r.has(n))return[t,e];const s=Math.min(t,e),i=Math.min(c,n.getCapabilities?.().height?.max??s);return[t,
e].map(a=>Math.round(a*Math.max(1,i/s)))}export function encodingsOf(n,t){if(t.kind==="audio")return[{}];const e=Math.min(
...h(t)),s=n==="screen",i=e<g?[1]:e<(s?p:c)?[2,1]:[4,2,1],a=o=>o>1&&o===i[0]?f:m/o**2;return i.map(o=>({rid:S[o],scaleResolutionDownBy:o,
maxBitrate:Math.round(s?a(o):l*(e/o/c)**1.75),scalabilityMode:"L1T3"}))}export const canReuse=(n,t)=>[1,t.length].includes(
n.getParameters().encodings.length);export async function setEncodings(n,t){const e=n.getParameters(),s=t.slice(-e.encodings.
length);e.encodings=e.encodings.map(({rid:i},a)=>({...s[a],...i&&{rid:i}})),await n.setParameters(e).catch(()=>{})}function w(n,t){
const[e,s]=h(t);return n.getParameters().encodings.map(({rid:i="",scaleResolutionDownBy:a=1,maxBitrate:o})=>({rid:i,scaleResolutionDownBy:a,
...o&&{maxBitrate:o},scaleResolutionDownTo:{maxWidth:Math.round(e/a),maxHeight:Math.round(s/a)}}))}async function E(n){const t=n.
getParameters(),[e,...s]=t.encodings;!e||s.length>0||(e.scaleResolutionDownBy??1)===1||(e.scaleResolutionDownBy=1,delete e.
maxBitrate,await n.setParameters(t))}export function sendUpTo(n,t){const{encodings:e}=n.getParameters();if(e.length<2)return;
clearTimeout(d.get(n));const s=e.some(({active:i},a)=>i!==!1&&a>Math.max(0,t));d.set(n,setTimeout(()=>{y(n,Math.max(0,t))},
s?R:0))}async function y(n,t){const e=n.getParameters();for(const[s,i]of e.encodings.entries())i.active=s<=t;await n.setParameters(
e).catch(()=>{})}export class SentLayers{client;#t=!1;#e=new WeakMap;constructor(t){this.client=t}readAnswer(t){this.#t=
/^a=simulcast:recv [^;\s]+;/m.test(t)}describe(t,e){const s=this.#t&&t.kind==="video"?w(e,t.track):[];return this.#e.set(
t,s),s}async enlarge(t,e){if(t.kind==="audio")return;if(!this.#t)return E(e).catch(()=>{});await T(t.track);const s=JSON.
stringify(this.#e.get(t)),i=this.describe(t,e);JSON.stringify(i)===s||i.length===0||await this.client.call("changeEncodi\
ng",{id:t.producer,encodings:i}).catch(()=>{})}}
