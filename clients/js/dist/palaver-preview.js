import{Devices as v,DEVICES as h}from"./palaver-devices.js";import{adopt as m,control as f,CONTROL_STYLES as u,make as n,
relabel as w,sheet as g}from"./palaver-look.js";import{ElementBase as b,upgradeProperty as x}from"./palaver-tile.js";import{
createMeter as y}from"./palaver-voice.js";const p=[...h,"speaker"];export const PREVIEW_STYLES=g(`
:where(palaver-preview) { display: grid; grid-template-columns: minmax(0, 1fr); gap: 0.75rem; min-width: 0;
  font: 1rem/1.4 system-ui, sans-serif }
:where(palaver-preview > [part=mirror]) { position: relative; display: grid; place-items: center; align-content: center;\
 gap: 0.75rem;
  box-sizing: border-box; width: 100%; aspect-ratio: 16 / 10; padding: 1rem 1rem 5rem; overflow: clip; text-align: cente\
r;
  color: var(--palaver-text, #fff); border-radius: calc(2 * var(--palaver-radius, 0.5rem));
  background: var(--palaver-tile, color-mix(in srgb, var(--palaver-text, #fff) 14%, var(--palaver-background, #12181f)))\
 }
:where(palaver-preview video) { position: absolute; inset: 0; width: 100%; height: 100%; object-fit: cover; transform: s\
caleX(-1) }
:where(palaver-preview [part=hint]) { margin: 0; font-size: 0.9rem }
:where(palaver-preview [part~=look]) { padding: 0.5rem 1rem; border: 1px solid; border-radius: var(--palaver-radius, 0.5\
rem);
  background: none; color: inherit; font: inherit; font-size: 0.9rem; cursor: pointer }
:where(palaver-preview [part=switches]) { position: absolute; bottom: 0.75rem; display: flex; gap: 0.5rem }
:where(palaver-preview [part=switches] [part=caption]) { position: absolute; overflow: hidden; width: 1px; height: 1px;
  clip-path: inset(50%) }
:where(palaver-preview [part=switches] > button) { min-width: 0 }
:where(palaver-preview video:not([hidden]) ~ [part=switches] > [aria-pressed=true] > svg) { background: #000a; color: #f\
ff }
:where(palaver-preview [part=level]) { position: absolute; inset: auto 0 0; height: 5px; background: #0005 }
:where(palaver-preview [part=level])::before { content: ""; display: block; height: 100%; background: #3fc393; transform\
-origin: left;
  transform: scaleX(var(--level, 0)); transition: transform 0.1s linear }
:where(palaver-preview [part=fault]) { margin: 0; font-size: 0.9rem }
:where(.palaver-choices) { display: grid; gap: 0.5rem; font-size: 0.9rem }
:where(.palaver-choices > label) { display: grid; grid-template-columns: 6.5rem minmax(0, 1fr); align-items: center }
:where(.palaver-choices select) { min-width: 0; padding: 0.45rem 0.6rem; border: 1px solid color-mix(in srgb, currentCol\
or 45%, transparent);
  border-radius: var(--palaver-radius, 0.5rem); background: none; color: inherit; font: inherit; text-overflow: ellipsis\
 }
:where(.palaver-choices option) { background: Canvas; color: CanvasText }
:where(palaver-preview :focus-visible) { outline: 3px solid currentColor; outline-offset: 2px }
:where(palaver-preview [hidden], .palaver-choices [hidden]) { display: none }
`);const k={microphone:"Microphone",camera:"Camera",speaker:"Speaker",off:"{name} off",look:"Start preview",later:"Your \
devices turn on when you join.",camera_off:"Your camera is off.",all_off:"Your camera and microphone are off.",level:"Le\
vel of your microphone",insecure:"Browsers give a camera only to pages whose address begins with https.",both:"{first} a\
nd {second}",denied:"The browser does not let this page use your {devices}. Allow it beside the address of the page, and\
 try again.",missing:"The browser finds no {devices}. Plug one in, and try again.",busy:"Another program may be using yo\
ur {devices}. Close it, and try again."},E={NotAllowedError:"denied",NotFoundError:"missing",OverconstrainedError:"missi\
ng",NotReadableError:"busy",AbortError:"busy"};export const fill=(o="",e)=>o.replace(/\{(\w+)\}/g,(t,i)=>e[i]??"");export function explainDevices(o,{
name:e,message:t},i){const[s="",r]=i.map(c=>o[c]?.toLocaleLowerCase()),a=r?fill(o.both,{first:s,second:r}):s,l=navigator.
mediaDevices?E[e]:"insecure";return l?fill(o[l],{devices:a}):t}export const followChoice=o=>o.on("chosen",({source:e})=>{
o.tracks[e]&&(o.close([e]),o.open([e]))});export class DeviceChoice{element;#r;#t;constructor(e,t){const i=p.map(s=>{const r=n(
"select","select");return r.onchange=()=>t(s,r.value),[s,r]});this.#r=Object.fromEntries(i),this.element=n("div","choice\
s","",...i.map(([s,r])=>n("label","choice",e[s],r))),this.element.className="palaver-choices"}draw(e){if(e!==this.#t){this.#t=
e;for(const t of p){const i=this.#r[t];i.replaceChildren(...e[t].map(({id:s,label:r,isChosen:a})=>new Option(r,s,a,a))),
i.parentElement.hidden=e[t].length===0}this.element.hidden=p.every(t=>e[t].length===0)}}}export class PalaverPreview extends b{static words=k;words=this.
constructor.words;#r;#t;#e;#s;#o;#a;#i;#p;#n=!1;#d=[];get devices(){return this.#r??=new v}set devices(e){e!==this.#r&&(this.#l(),
this.#r=e,this.isConnected&&this.#v())}connectedCallback(){x(this,"devices"),this.#t||this.#m();for(const e of[u,PREVIEW_STYLES])
m(this,e);this.#v()}disconnectedCallback(){this.#l()}async open(){this.#n=!0,this.#h(""),await this.devices.open([...this.
devices.wanted])}async toggle(e){const{devices:t}=this;if(t.wanted.has(e))return t.close([e]);this.#n=!0,this.#h(""),await t.
open([e])}#v(){const{devices:e,words:t}=this;this.#l(),this.#d=[e.on("change",()=>this.#c()),e.on("options",()=>this.#c()),
e.on("problem",({error:i,missing:s})=>this.#h(explainDevices(t,i,s))),followChoice(e),e.watch()],this.#c(),this.hasAttribute(
"auto")&&!this.#n&&this.open()}#l(){for(const e of this.#d.splice(0))e();this.#a?.(),this.#e&&(this.#e.srcObject=null)}#m(){
const{words:e}=this;this.#e=n("video","video"),Object.assign(this.#e,{autoplay:!0,playsInline:!0,muted:!0}),this.#s=n("p",
"hint"),this.#o=n("button","button look",e.look),Object.assign(this.#o,{type:"button",onclick:()=>{this.open()}});const t=h.
map(r=>{const a=f(r,e[r]??"");return a.onclick=()=>{this.toggle(r)},[r,a]});this.#p=Object.fromEntries(t);const i=n("div",
"level");this.#a=y(i),Object.assign(i,{role:"meter",ariaLabel:e.level,ariaValueMin:"0",ariaValueMax:"100"}),this.#i=n("p",
"fault"),this.#i.hidden=!0,this.#i.setAttribute("aria-live","polite"),this.#t=new DeviceChoice(e,(r,a)=>this.devices.choose(
r,a));const s=n("div","switches","",...t.map(([,r])=>r));this.append(n("div","mirror","",this.#e,this.#s,this.#o,s,i),this.#i,
this.#t.element)}#c(){const{devices:e,words:t}=this,{camera:i,microphone:s}=e.tracks,r=l=>!e.wanted.has(l),a=!i&&!s&&e.wanted.
size>0;this.#e.srcObject?.getTracks()[0]!==i&&(this.#e.srcObject=i?new MediaStream([i]):null),this.#e.hidden=!i,this.#s.
hidden=!!i,this.#o.hidden=!a,this.#s.textContent=t[a?"later":r("microphone")?"all_off":"camera_off"]??"";for(const l of h){
const[c,d=""]=[this.#p[l],t[l]];c.setAttribute("aria-pressed",String(!r(l))),w(c,r(l)?fill(t.off,{name:d}):d)}this.#t?.draw(
e.options),this.#a?.(s)}#h(e){this.#i.textContent=e,this.#i.hidden=!e}}globalThis.customElements?.get("palaver-preview")??
globalThis.customElements?.define("palaver-preview",PalaverPreview);
