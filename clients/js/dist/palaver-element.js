import{INITIAL_VIEW as b,CallController as A}from"./palaver-call-controller.js";import{LINK as E}from"./palaver-chat.js";
import{isInvitation as T}from"./palaver-credentials.js";import{canShareScreen as _}from"./palaver-device-publisher.js";import{
DEVICES as x,Devices as O}from"./palaver-devices.js";import{adopt as L,CONTROL_STYLES as R,defineElement as $,ElementBase as N,
fill as m,make as l,makeControl as y,reconcile as I,setCaption as k,styleSheet as P,upgradeProperty as D}from"./palaver-dom.js";
import{PalaverError as Y}from"./palaver-errors.js";import{DeviceSelectors as q,explainDeviceError as z,PalaverPreview as w,
PREVIEW_STYLES as U}from"./palaver-preview.js";import{store as W,load as J}from"./palaver-storage.js";import{TileGrid as M}from"./palaver-tile-grid.js";
import{PalaverTile as V}from"./palaver-tile.js";export{w as PalaverPreview,V as PalaverTile};const B=P(`
:host { display: flex; flex-direction: column; justify-content: safe center; gap: 0.75rem; box-sizing: border-box; paddi\
ng: 0.75rem;
  min-height: 12rem; max-height: 100vh; max-height: 100dvh; overflow: auto; overflow-wrap: anywhere; font: 1rem/1.4 syst\
em-ui, sans-serif;
  border-radius: var(--palaver-radius, 0.5rem); background: var(--palaver-background, #12181f); color: var(--palaver-tex\
t, #fff) }
:host([hidden]), [hidden] { display: none !important }
.frame { display: contents }
.frame > * { flex: none }
p, ul, ol { margin: 0; padding: 0; list-style: none }
input, .plain { font: inherit; padding: 0.5rem 1rem; border: 1px solid color-mix(in srgb, currentColor 50%, transparent)\
;
  border-radius: var(--palaver-radius, 0.5rem); background: color-mix(in srgb, currentColor 7%, transparent); color: inh\
erit }
.plain { cursor: pointer }
.plain:hover { background: color-mix(in srgb, currentColor 18%, transparent) }
.strong, .strong:hover { border-color: transparent; background: var(--palaver-accent, #1f7a52); color: #fff }
@media (pointer: coarse) { input, .plain { min-height: 2.75rem } }
:focus-visible { outline: 3px solid currentColor; outline-offset: 2px }
.strong:focus-visible { outline-color: var(--palaver-text, #fff) }

[part=lobby] { display: flex; flex-wrap: wrap; justify-content: center; align-items: center; gap: 1.5rem; padding: 0.5re\
m }
[part=preview] { flex: 1 1 17rem; max-width: 30rem }
[part=door] { flex: 0 1 17rem; display: grid; gap: 1rem }
[part=label] { display: grid; gap: 0.35rem; font-size: 0.9rem }
[part=title] { font-size: 1.5rem; text-align: center }
[part~=join] { min-height: 3rem; font-weight: 600 }
.narrow [part=door] { flex: 1 1 17rem; max-width: 30rem }
[part=status], [part=recorded], [part=audience] { text-align: center }
[part=status] { align-self: center; padding: 0.5rem 1.1rem; border-radius: var(--palaver-radius, 0.5rem);
  background: color-mix(in srgb, currentColor 12%, transparent) }
[part=status]:empty { display: none }
[part=recorded]::before { content: "\u25CF "; color: #f0645a }

[part=guests] { display: grid; gap: 0.4rem; max-height: 8.5rem; overflow: auto; padding: 3px }
[part=guest] { display: flex; flex-wrap: wrap; align-items: center; gap: 0.5rem; padding: 0.4rem 0.5rem 0.4rem 1rem;
  border-radius: var(--palaver-radius, 0.5rem); background: color-mix(in srgb, currentColor 12%, transparent) }
[part=guest] > span { flex: 1 1 10rem }
[part=guest] > button { padding: 0.35rem 0.9rem }
.narrow [part=guest] > span { flex-basis: 100% }

.frame > [part=stage] { flex: 0 1 auto; display: grid; grid-template-columns: minmax(0, 1fr); gap: 0.75rem; min-height: \
0 }
.beside { grid-template-columns: minmax(0, 1fr) 19rem !important; grid-template-rows: minmax(min(20rem, 60vh), 1fr) }
[part=tiles] { display: flex; flex-wrap: wrap; justify-content: center; align-content: safe center; gap: 0.5rem; min-hei\
ght: 0; padding: 3px;
  overflow: auto; overflow-anchor: none } /* the grid must not scroll after a tile that makes way for a speaker */
palaver-tile { flex: none; width: calc((100% - (var(--columns, 1) - 1) * 0.5rem) / var(--columns, 1));
  max-height: max(7rem, calc((100vh - 12rem) / var(--rows, 1))) }
palaver-tile[part~=screen] { width: 100%; order: -1; max-height: 62vh }
.presenting { --columns: 5 !important }
.narrow [part=tiles] { --columns: 1 !important }
.narrow .many, .narrow .presenting { --columns: 2 !important }

[part=panel] { position: relative; min-height: 0; border-radius: var(--palaver-radius, 0.5rem);
  background: color-mix(in srgb, currentColor 8%, transparent) }
[part=panel] > * { position: absolute; inset: 0; overflow: auto; padding: 0.75rem }
.narrow .beside { display: flex; flex-direction: column; flex: 1 1 24rem }
.narrow .beside > [part=tiles] { flex: none; flex-wrap: nowrap; justify-content: safe center }
.narrow .beside palaver-tile { width: auto; height: 7rem }
.narrow [part=panel] { flex: 1 1 16rem; min-height: 11rem }
[part=chat-panel] { display: flex; flex-direction: column; gap: 0.6rem }
[part=messages] { flex: 1; display: flex; flex-direction: column-reverse; min-height: 0; overflow: auto } /* stays scrol\
led down */
[part=messages] > ol { flex: 1 0 auto; display: flex; flex-direction: column; justify-content: end; gap: 0.6rem }
[part~=message] { max-width: 88%; align-self: start; white-space: pre-wrap }
[part~=own] { align-self: end }
[part=text] { padding: 0.4rem 0.75rem; border-radius: 0.9rem; background: color-mix(in srgb, currentColor 13%, transpare\
nt) }
[part~=own] > [part=text] { background: var(--palaver-accent, #1f7a52); color: #fff }
[part=link] { color: inherit }
[part=author] { display: block; margin: 0 0.75rem 0.1rem; font-size: 0.8rem; opacity: 0.85 }
[part=say] { display: flex; gap: 0.4rem }
[part=say] > input { flex: 1; min-width: 0; padding: 0.5rem 0.75rem }
[part=say] > button { padding: 0.5rem 0.9rem }

[part=controls] { display: flex; flex-wrap: wrap; justify-content: center; gap: 0.4rem; outline: none }
.narrow [part=controls] { gap: 0.3rem }
.narrow [part=controls] > button { min-width: 0; padding: 0 }
.narrow [part=controls] > button > svg { padding: 0.6rem }
.narrow [part=stage]:not([hidden]) ~ [part=controls] [part=caption] { position: absolute; overflow: hidden; width: 1px; \
height: 1px;
  clip-path: inset(50%) }
[part=unread] { position: absolute; top: 0; right: calc(50% - 1.7rem); min-width: 1.2rem; padding: 0.05rem 0.25rem; box-\
sizing: border-box;
  border-radius: 1rem; background: #b8392f; color: #fff; font-weight: 600 }
`),G=640,S="palaver.name",H={...w.words,ready:"Ready to join?",name:"Your name",join:"Join",leave:"Leave",screen:"Share \
screen",sharing:"Sharing screen",chat:"Chat",unread:"{name}, {count} unread",message:"Message",send:"Send",devices:"Devi\
ces",participants:"Participants",controls:"Call controls",guest:"{name} would like to come in.",admit:"Let in",dismiss:"\
Not now",recall:"Show who waits outside",connecting:"Connecting\u2026",reconnecting:"Reconnecting\u2026",knocking:"Someb\
ody inside has to let you in.",waiting:"Waiting for the server. {reason}",room_not_open:"The call opens at {time}. You j\
oin by yourself then.",alone:"Nobody else is here yet.",recorded:"This call is recorded.",audience:"Audience: {count}",banned:"\
You may not come into this room.",invitation_over:"This invitation lets nobody in any more.",media_blocked:"Your network\
 lets neither sound nor pictures through. Try another one, such as that of your phone.",kicked:"A moderator removed you \
from the call.",replaced:"You joined again in another window.",room_closed:"The call is over.",room_full:"The room is fu\
ll. Try again when somebody has left.",room_locked:"The room is locked.",token_expired:"Your time in this call is over."},
v=[...x,"screen"],f=["chat","devices"];export class PalaverCall extends N{static words=H;static observedAttributes=[...x,
"token"];view=b;devices=new O;#i=null;#e=null;#n=!1;#r=null;#l="";#s;#p;#d;#u;#m;#c;#o;#a;constructor(){super(),this.devices.
on("problem",({error:e,missing:i})=>this.#l=z(this.#h,e,i))}get token(){return this.#i}set token(e){this.#i=e,this.#g(e)}get client(){
return this.#e?.client??null}get call(){return this.#e?.call??null}get#h(){return this.constructor.words}connectedCallback(){
D(this,"token"),this.#s||(this.#k(),this.hasAttribute("auto")&&this.join()),this.#f()}disconnectedCallback(){queueMicrotask(
()=>{this.isConnected||(this.leave(),this.devices.close())})}attributeChangedCallback(e,i,r){if(e==="token")return this.#g(
r);if(!this.call){if(r==="off")return this.devices.close([e]);this.devices.wanted.add(e),this.devices.emit("change",{})}}async join(){
if(this.#e)return;const[e,i,r]=["url","room","name"].map(o=>this.getAttribute(o)||void 0),s=r??this.#o.value.trim(),n=this.#i??
this.getAttribute("token")??(()=>this.#x(s));if(!e)return this.#w({...b,state:"closed",error:new Error("<palaver-call> n\
eeds a url")});this.#n=!1;const c=this.getAttribute("videos")==="all"?"all":"shown";this.#e=new A({url:e,room:i,token:n,
name:s,videos:c},this.devices),this.#e.on("view",o=>this.#w(o)),await this.#e.join()}async leave(){await this.#e?.leave()}async toggle(e){
await this.#e?.toggle(e)}#g(e){e&&this.#e?.setToken(e),this.#f()}async#x(e){const i=this.getAttribute("token-url");if(i===
null)throw new Error("<palaver-call> has neither a token nor a token-url");const r=new URL(i,document.baseURI);return r.
searchParams.set("name",e),Q(r)}#w(e){const[i,{client:r,call:s}]=[this.view,this];this.#n||=e.state==="joined",this.view=
e.error?.reason==="token_expired"&&!this.#n?{...e,error:this.#y(e.error)}:e;const{state:n,error:c,problem:o}=this.view;n===
"closed"&&([this.#e,this.#r]=[null,null]),this.#f();const t=(a,h)=>this.dispatchEvent(new CustomEvent(a,{detail:h}));n===
"joined"&&!["joined","reconnecting"].includes(i.state)&&t("joined",{client:r,call:s}),o&&o!==i.problem&&t("problem",{error:o}),
n==="closed"&&i.state!=="closed"&&t("left",{error:c}),t("view",this.view)}#y({message:e}){const i=this.#i===null&&!this.
hasAttribute("token")&&this.getAttribute("token-url"),r=i?`${j(new URL(i,document.baseURI))} gave an old token`:"<palave\
r-call> has an old token";return new Y(`${r}: ${e}`,"token_expired")}#k(){const e=this.#h;this.#c=Object.assign(new w,{devices:this.
devices,words:e}),this.#c.setAttribute("part","preview"),this.#c.toggleAttribute("auto",this.hasAttribute("preview")),this.#o=
l("input","input"),Object.assign(this.#o,{required:!0,autocomplete:"name",value:J(S)});const i=l("form","door","",l("p",
"title",e.ready),l("label","label",e.name,this.#o),g("join",e.join,!0));i.onsubmit=t=>{t.preventDefault(),this.#o.disabled||
W(S,this.#o.value.trim()),this.join()},this.#p=new K(e,{admit:t=>{this.#e?.guests.admit(t).catch(a=>this.call?.problem(a))},
dismiss:t=>this.#e?.guests.dismiss(t),recall:()=>this.#e?.guests.recall()}),this.#d=new F(e,async t=>{await this.#e?.chat.
say(t).catch(a=>{throw this.call?.problem(a),a})}),this.#u=new q(e,(t,a)=>this.devices.choose(t,a)),this.#m=new M,Object.
assign(this.#m.element,{role:"group",ariaLabel:e.participants,tabIndex:0});const r=l("section","panel","",this.#d.element,
l("div","devices-panel","",this.#u.element));r.onkeydown=({key:t})=>{t==="Escape"&&this.#r&&this.#v(this.#r)};const s=[...v,
...f].map(t=>[t,y(t,e[t]??"")]);this.#a=Object.fromEntries(s);for(const t of v)this.#a[t].onclick=()=>{this.toggle(t)};for(const t of f)
this.#a[t].onclick=()=>this.#v(t);const n=y("leave",e.leave??"");n.onclick=()=>{this.leave()};const c=l("div","controls",
"",...s.map(([,t])=>t),n);Object.assign(c,{role:"group",ariaLabel:e.controls,tabIndex:-1});const o=l("p","status");o.setAttribute(
"role","status"),this.#s=l("div","frame","",this.#p.element,l("p","recorded",e.recorded),l("p","audience"),l("div","stag\
e","",this.#m.element,r),l("div","lobby","",i),o,c),this.#s.className="frame",this.attachShadow({mode:"open"}).append(this.#s);
for(const t of[R,U,B])L(this.#s,t);new ResizeObserver(([t])=>this.#s?.classList.toggle("narrow",(t?.contentRect.width??0)<
G)).observe(this)}#v(e){this.#r=e===this.#r?null:e,this.#f(),this.#r==="chat"?this.#d.focus():this.#r||this.#a[e].focus()}#t(e){
return this.#s?.querySelector(`[part=${e}]`)}#f(){if(!this.#s)return;const{state:e,recorded:i,audience:r,guests:s,messages:n,
options:c}=this.view,[o,t]=[["idle","closed"].includes(e),["joined","reconnecting"].includes(e)],a=this.#i??this.getAttribute(
"token")??"",h=!this.hasAttribute("name")&&(!a||typeof a=="string"&&T(a));this.#o.parentElement.hidden=this.#o.disabled=
!h;const p=!t&&this.getAttribute("preview")!=="off"&&!(this.hasAttribute("auto")&&e==="connecting");p?this.#c.isConnected||
this.#t("lobby").prepend(this.#c):this.#c.remove(),this.#t("recorded").hidden=!i,this.#t("audience").hidden=!r,this.#t("\
audience").textContent=m(this.#h.audience??"{count}",{count:r.toLocaleString()}),this.#p.draw(s),this.#p.element.hidden||=
!t,this.#d.draw(n,this.#r==="chat"),this.#u.draw(c);const u=this.#S();this.#t("status").textContent!==u&&(this.#t("statu\
s").textContent=u),this.#C(),this.#t("stage").hidden=!t,this.#m.draw(this.view.tiles,this.view.screens),this.#b(this.#t(
"door"),!o),this.#t("lobby").hidden=!p&&!o,this.#b(this.#t("controls"),o)}#b(e,i){const r=i&&!e.hidden&&e.contains(this.
shadowRoot?.activeElement??null);if(e.hidden=i,!r)return;const s=e===this.#t("door")?this.#t("controls"):this.#t("door").
querySelector("button");queueMicrotask(()=>s?.focus())}#S(){const{state:e,error:i,problem:r,participants:s,you:n}=this.view,
c=r?.reason==="no_device"&&!n,[o,t]=[this.#h,i??(c?null:r)];if(!t)return m(o[e]??(s.length===1&&!this.view.audience?o.alone:
""),{});if(t.reason==="no_device"&&this.#l)return this.#l;if(t.reason==="token_expired"&&!this.#n)return t.message;if(e!==
"waiting")return o[t.reason??""]??t.message;const a=o[t.reason==="room_not_open"?"room_not_open":"waiting"];return m(a,{
reason:t.message,time:C(Number(t.data?.opensAt)*1e3)})}#C(){const{you:e}=this.view,i=this.#h;for(const a of v){const[h,p,
u=""]=[this.#a[a],e?.on[a]??!1,i[a]];h.hidden=!this.#e?.maySend(a)||a==="screen"&&!_(),h.setAttribute("aria-pressed",String(
p)),a==="screen"?k(h,p&&i.sharing||u):k(h,p?u:m(i.off,{name:u}))}const{unread:r}=this.#d,{chat:s,devices:n}=this.#a;s.hidden=
!e||this.getAttribute("chat")==="off",n.hidden=!e||this.#u.element.hidden;const{chat:c=""}=i;s.setAttribute("aria-label",
r?m(i.unread,{name:c,count:String(r)}):c);const o=s.querySelector("[part=unread]")??s.appendChild(l("span","unread"));Object.
assign(o,{hidden:!r,textContent:r>99?"99+":String(r)});for(const a of f){const h=this.#r===a&&!this.#a[a].hidden;this.#a[a].
setAttribute("aria-expanded",String(h)),this.#t(`${a}-panel`).hidden=!h}const t=f.some(a=>!this.#t(`${a}-panel`).hidden);
this.#t("panel").hidden=!t,this.#t("stage").classList.toggle("beside",t)}}class K{words;actions;element;#i=l("ul","waiti\
ng");#e;constructor(e,i){this.words=e,this.actions=i,this.#e=g("recall",e.recall),this.#e.hidden=!0,this.#e.onclick=()=>{
this.#e.hidden=!0,i.recall()},this.element=l("div","guests","",this.#i,this.#e),this.#i.setAttribute("aria-live","polite")}draw(e){
const{words:i,actions:r}=this,s=(n,{identity:c})=>{const o=g(n,i[n],n==="admit");return o.onclick=()=>{n==="dismiss"&&(this.#e.
hidden=!1),r[n](c)},o};I(this.#i,e.map(n=>({...n,id:n.identity})),n=>l("li","guest","",l("span","who",m(i.guest,{name:n.
name})),s("admit",n),s("dismiss",n))),this.element.hidden=e.length===0&&this.#e.hidden}}class F{element;unread=0;#i=l("o\
l","list");#e=l("div","messages","",this.#i);#n=l("input","input");#r=[];#l="";constructor(e,i){Object.assign(this.#n,{required:!0,
autocomplete:"off",ariaLabel:e.message,placeholder:e.message});const r=l("form","say","",this.#n,g("send",e.send,!0));r.
onsubmit=async s=>{s.preventDefault();const n=this.#n.value.trim();n&&(this.#n.value="",await i(n).catch(()=>this.#n.value||=
n))},this.element=l("div","chat-panel","",this.#e,r),Object.assign(this.#e,{role:"log",ariaLabel:e.chat,tabIndex:0})}focus(){
this.#n.focus()}draw(e,i){i&&(this.#l=e.at(-1)?.id??this.#l);const r=e.findIndex(({id:c})=>c===this.#l);if(this.unread=e.
slice(r+1).filter(({isYou:c})=>!c).length,e===this.#r)return;const s=e.slice(e.indexOf(this.#r.at(-1))+1);let n=e[e.length-
s.length-1];for(const c of s)this.#i.append(X(c,c.identity===n?.identity)),n=c;for(;this.#i.children.length>e.length;)this.#i.
firstChild?.remove();this.#r=e,s.at(-1)?.isYou&&(this.#e.scrollTop=0)}}function X({name:d,text:e,at:i,isYou:r},s){const n=e.
split(E).map((o,t)=>t%2===0?new Text(o):Object.assign(l("a","link",o),{href:o,target:"_blank",rel:"noopener noreferrer"})),
c=l("span","author",`${r?"":`${d} \xB7 `}${C(i)}`);return c.hidden=s,l("li",r?"message own":"message","",c,l("p","text",
"",...n))}const g=(d,e="",i=!1)=>Object.assign(l("button",`button ${d}`,e),{className:i?"plain strong":"plain"});function C(d){
const e=new Date(d);if(Number.isNaN(e.valueOf()))return"";const i=e.toDateString()===new Date().toDateString();return e.
toLocaleString([],i?{timeStyle:"short"}:{dateStyle:"medium",timeStyle:"short"})}const j=({origin:d,pathname:e})=>d+e;async function Q(d){
const e=j(d),i=await fetch(d).catch(async()=>{const s=await fetch(d,{mode:"no-cors",method:"HEAD"}).then(()=>!0,()=>!1);
throw new Error(s?`${e} answers, but not to pages from ${location.origin}: it has to send the header Access-Control-Allo\
w-Origin`:`nobody answers at ${e}, which should give a token`)});if(!i.ok)throw new Error(`${e} gave no token, but HTTP ${i.
status}`);const r=(await i.text()).trim();if(/^[\w.~-]+$/.test(r))return r;throw new Error(`${e} has to answer with a to\
ken as plain text, and nothing else; it sent ${JSON.stringify(r.slice(0,40))}`)}$("palaver-call",PalaverCall);
