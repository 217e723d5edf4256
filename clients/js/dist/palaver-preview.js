import{createMeter as m}from"./palaver-audio-level.js";import{DEVICE_KINDS as c,Devices as f,DEVICES as v}from"./palaver-devices.js";
import{adopt as u,CONTROL_STYLES as w,defineElement as b,ElementBase as g,fill as p,make as n,makeControl as y,setCaption as x,
styleSheet as k,upgradeProperty as E}from"./palaver-dom.js";export const PREVIEW_STYLES=k(`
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
`);const C={microphone:"Microphone",camera:"Camera",speaker:"Speaker",off:"{name} off",look:"Start preview",later:"Your \
devices turn on when you join.",camera_off:"Your camera is off.",all_off:"Your camera and microphone are off.",level:"Le\
vel of your microphone",insecure:"Browsers give a camera only to pages whose address begins with https.",both:"{first} a\
nd {second}",denied:"The browser does not let this page use your {devices}. Allow it beside the address of the page, and\
 try again.",missing:"The browser finds no {devices}. Plug one in, and try again.",busy:"Another program may be using yo\
ur {devices}. Close it, and try again."},O={NotAllowedError:"denied",NotFoundError:"missing",OverconstrainedError:"missi\
ng",NotReadableError:"busy",AbortError:"busy"};export function explainDeviceError(a,{name:e,message:r},i){const[s="",t]=i.
map(h=>a[h]?.toLocaleLowerCase()),o=t?p(a.both,{first:s,second:t}):s,l=navigator.mediaDevices?O[e]:"insecure";return l?p(
a[l],{devices:o}):r}export const reopenWhenChosen=a=>a.on("chosen",({source:e})=>{a.tracks[e]&&(a.close([e]),a.open([e]))});
export class DeviceSelectors{element;#r;#t;constructor(e,r){const i=c.map(s=>{const t=n("select","select");return t.onchange=
()=>r(s,t.value),[s,t]});this.#r=Object.fromEntries(i),this.element=n("div","choices","",...i.map(([s,t])=>n("label","ch\
oice",e[s],t))),this.element.className="palaver-choices"}draw(e){if(e!==this.#t){this.#t=e;for(const r of c){const i=this.#r[r];
i.replaceChildren(...e[r].map(({id:s,label:t,isChosen:o})=>new Option(t,s,o,o))),i.parentElement.hidden=e[r].length===0}
this.element.hidden=c.every(r=>e[r].length===0)}}}export class PalaverPreview extends g{static words=C;words=this.constructor.
words;#r;#t;#e;#s;#o;#a;#i;#p;#n=!1;#d=[];get devices(){return this.#r??=new f}set devices(e){e!==this.#r&&(this.#l(),this.#r=
e,this.isConnected&&this.#v())}connectedCallback(){E(this,"devices"),this.#t||this.#m();for(const e of[w,PREVIEW_STYLES])
u(this,e);this.#v()}disconnectedCallback(){this.#l()}async open(){this.#n=!0,this.#c(""),await this.devices.open([...this.
devices.wanted])}async toggle(e){const{devices:r}=this;if(r.wanted.has(e))return r.close([e]);this.#n=!0,this.#c(""),await r.
open([e])}#v(){const{devices:e,words:r}=this;this.#l(),this.#d=[e.on("change",()=>this.#h()),e.on("options",()=>this.#h()),
e.on("problem",({error:i,missing:s})=>this.#c(explainDeviceError(r,i,s))),reopenWhenChosen(e),e.watch()],this.#h(),this.
hasAttribute("auto")&&!this.#n&&this.open()}#l(){for(const e of this.#d.splice(0))e();this.#a?.(),this.#e&&(this.#e.srcObject=
null)}#m(){const{words:e}=this;this.#e=n("video","video"),Object.assign(this.#e,{autoplay:!0,playsInline:!0,muted:!0}),this.#s=
n("p","hint"),this.#o=n("button","button look",e.look),Object.assign(this.#o,{type:"button",onclick:()=>{this.open()}});
const r=v.map(t=>{const o=y(t,e[t]??"");return o.onclick=()=>{this.toggle(t)},[t,o]});this.#p=Object.fromEntries(r);const i=n(
"div","level");this.#a=m(i),Object.assign(i,{role:"meter",ariaLabel:e.level,ariaValueMin:"0",ariaValueMax:"100"}),this.#i=
n("p","fault"),this.#i.hidden=!0,this.#i.setAttribute("aria-live","polite"),this.#t=new DeviceSelectors(e,(t,o)=>this.devices.
choose(t,o));const s=n("div","switches","",...r.map(([,t])=>t));this.append(n("div","mirror","",this.#e,this.#s,this.#o,
s,i),this.#i,this.#t.element)}#h(){const{devices:e,words:r}=this,{camera:i,microphone:s}=e.tracks,t=l=>!e.wanted.has(l),
o=!i&&!s&&e.wanted.size>0;this.#e.srcObject?.getTracks()[0]!==i&&(this.#e.srcObject=i?new MediaStream([i]):null),this.#e.
hidden=!i,this.#s.hidden=!!i,this.#o.hidden=!o,this.#s.textContent=r[o?"later":t("microphone")?"all_off":"camera_off"]??
"";for(const l of v){const[h,d=""]=[this.#p[l],r[l]];h.setAttribute("aria-pressed",String(!t(l))),x(h,t(l)?p(r.off,{name:d}):
d)}this.#t?.draw(e.options),this.#a?.(s)}#c(e){this.#i.textContent=e,this.#i.hidden=!e}}b("palaver-preview",PalaverPreview);
