import{DEVICES as v,Devices as E}from"./palaver-devices.js";import{PalaverError as T}from"./palaver-errors.js";import{adopt as $,
control as x,CONTROLS as _,make as c,relabel as y,sheet as L}from"./palaver-look.js";import{keep as N,recall as R}from"./palaver-memory.js";
import{isInvitation as P}from"./palaver-pass.js";import{DeviceChoice as D,explainDevices as I,fill as u,LOOK as M,PalaverPreview as w}from"./palaver-preview.js";
import{canShareScreen as q}from"./palaver-sending.js";import{Base as Y,PalaverTile as k,takeGiven as z}from"./palaver-tile.js";
import{NOBODY as j,Visit as U}from"./palaver-visit.js";export{w as PalaverPreview,k as PalaverTile};const W=L(`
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
[part=status], [part=recorded] { text-align: center }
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
  overflow: auto }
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
[part=messages] { flex: 1; display: flex; flex-direction: column-reverse; min-height: 0; overflow: auto } /* which stays\
 at its end */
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
`),B=640,J=4,O="palaver.name",K={...w.words,ready:"Ready to join?",name:"Your name",join:"Join",leave:"Leave",screen:"Sh\
are screen",sharing:"Sharing screen",chat:"Chat",unread:"{name}, {count} unread",message:"Message",send:"Send",devices:"\
Devices",participants:"Participants",controls:"Call controls",guest:"{name} would like to come in.",admit:"Let in",dismiss:"\
Not now",recall:"Show who waits outside",connecting:"Connecting\u2026",reconnecting:"Reconnecting\u2026",knocking:"Someb\
ody inside has to let you in.",waiting:"Waiting for the server. {reason}",room_not_open:"The call opens at {time}. You j\
oin by yourself then.",alone:"Nobody else is here yet.",recorded:"This call is recorded.",banned:"You may not come into \
this room.",invitation_over:"This invitation lets nobody in any more.",media_blocked:"Your network lets neither sound no\
r pictures through. Try another one, such as that of your phone.",kicked:"A moderator removed you from the call.",replaced:"\
You joined again in another window.",room_closed:"The call is over.",room_full:"The room is full. Try again when somebod\
y has left.",room_locked:"The room is locked.",token_expired:"Your time in this call is over."},b=[...v,"screen"],m=["ch\
at","devices"];export class PalaverCall extends Y{static words=K;static observedAttributes=[...v,"token"];view=j;devices=new E;#i=null;#t=null;#s=!1;#r=null;#c="";#n;#p;#d;#u;#o;#h;#a;#l;constructor(){
super(),this.devices.on("problem",({error:t,missing:e})=>this.#c=I(this.#m,t,e))}get token(){return this.#i}set token(t){
this.#i=t,this.#g(t)}get client(){return this.#t?.client??null}get call(){return this.#t?.call??null}get#m(){return this.
constructor.words}connectedCallback(){z(this,"token"),this.#n||(this.#k(),this.hasAttribute("auto")&&this.join()),this.#f()}disconnectedCallback(){
queueMicrotask(()=>{this.isConnected||(this.leave(),this.devices.close())})}attributeChangedCallback(t,e,s){if(t==="toke\
n")return this.#g(s);if(!this.call){if(s==="off")return this.devices.close([t]);this.devices.wanted.add(t),this.devices.
emit("change",{})}}async join(){if(this.#t)return;const[t,e,s]=["url","room","name"].map(a=>this.getAttribute(a)||void 0),
n=s??this.#a.value.trim(),i=this.#i??this.getAttribute("token")??(()=>this.#x(n));if(!t)return this.#w({...j,state:"clos\
ed",error:new Error("<palaver-call> needs a url")});this.#s=!1;const o=this.#t=new U({url:t,room:e,token:i,name:n},this.
devices);o.on("view",a=>this.#w(a)),await o.join()}async leave(){await this.#t?.leave()}async toggle(t){await this.#t?.toggle(
t)}#g(t){t&&this.#t?.setToken(t),this.#f()}async#x(t){const e=this.getAttribute("token-url");if(e===null)throw new Error(
"<palaver-call> has neither a token nor a token-url");const s=new URL(e,document.baseURI);return s.searchParams.set("nam\
e",t),X(s)}#w(t){const[e,{client:s,call:n}]=[this.view,this];this.#s||=t.state==="joined",this.view=t.error?.reason==="t\
oken_expired"&&!this.#s?{...t,error:this.#y(t.error)}:t;const{state:i,error:o,problem:a}=this.view;i==="closed"&&([this.#t,
this.#r]=[null,null]),this.#f();const l=(r,h)=>this.dispatchEvent(new CustomEvent(r,{detail:h}));i==="joined"&&!["joined",
"reconnecting"].includes(e.state)&&l("joined",{client:s,call:n}),a&&a!==e.problem&&l("problem",{error:a}),i==="closed"&&
e.state!=="closed"&&l("left",{error:o}),l("view",this.view)}#y({message:t}){const e=this.#i===null&&!this.hasAttribute("\
token")&&this.getAttribute("token-url"),s=e?`${A(new URL(e,document.baseURI))} gave an old token`:"<palaver-call> has an\
 old token";return new T(`${s}: ${t}`,"token_expired")}#k(){const t=this.#m,e=r=>r?.catch(h=>this.call?.problem(h));this.#h=
Object.assign(new w,{devices:this.devices,words:t}),this.#h.setAttribute("part","preview"),this.#h.toggleAttribute("auto",
this.hasAttribute("preview")),this.#a=c("input","input"),Object.assign(this.#a,{required:!0,autocomplete:"name",value:R(
O)});const s=c("form","door","",c("p","title",t.ready),c("label","label",t.name,this.#a),f("join strong",t.join));s.onsubmit=
r=>{r.preventDefault(),this.#a.disabled||N(O,this.#a.value.trim()),this.join()},this.#p=new V(t,{admit:r=>{e(this.#t?.guests.
admit(r))},dismiss:r=>this.#t?.guests.dismiss(r),recall:()=>this.#t?.guests.recall()}),this.#d=new G(t,async r=>{await this.#t?.
chat.say(r).catch(h=>{throw this.call?.problem(h),h})}),this.#u=new D(t,(r,h)=>this.devices.choose(r,h)),this.#o=c("div",
"tiles"),Object.assign(this.#o,{role:"group",ariaLabel:t.participants,tabIndex:0});const n=c("section","panel","",this.#d.
element,c("div","devices-panel","",this.#u.element));n.onkeydown=({key:r})=>{r==="Escape"&&this.#r&&this.#b(this.#r)};const i=[
...b,...m].map(r=>[r,x(r,t[r]??"")]);this.#l=Object.fromEntries(i);for(const r of b)this.#l[r].onclick=()=>{this.toggle(
r)};for(const r of m)this.#l[r].onclick=()=>this.#b(r);const o=x("leave",t.leave??"");o.onclick=()=>{this.leave()};const a=c(
"div","controls","",...i.map(([,r])=>r),o);Object.assign(a,{role:"group",ariaLabel:t.controls,tabIndex:-1});const l=c("p",
"status");l.setAttribute("role","status"),this.#n=c("div","frame","",this.#p.element,c("p","recorded",t.recorded),c("div",
"stage","",this.#o,n),c("div","lobby","",s),l,a),this.#n.className="frame",this.attachShadow({mode:"open"}).append(this.#n);
for(const r of[_,M,W])$(this.#n,r);new ResizeObserver(([r])=>this.#n?.classList.toggle("narrow",(r?.contentRect.width??0)<
B)).observe(this)}#b(t){this.#r=t===this.#r?null:t,this.#f(),this.#r==="chat"?this.#d.focus():this.#r||this.#l[t].focus()}#e(t){
return this.#n?.querySelector(`[part=${t}]`)}#f(){if(!this.#n)return;const{state:t,recorded:e,guests:s,messages:n,options:i}=this.
view,[o,a]=[["idle","closed"].includes(t),["joined","reconnecting"].includes(t)],l=this.#i??this.getAttribute("token")??
"",r=!this.hasAttribute("name")&&(!l||typeof l=="string"&&P(l));this.#a.parentElement.hidden=this.#a.disabled=!r;const h=!a&&
this.getAttribute("preview")!=="off"&&!(this.hasAttribute("auto")&&t==="connecting");h?this.#h.isConnected||this.#e("lob\
by").prepend(this.#h):this.#h.remove(),this.#e("recorded").hidden=!e,this.#p.draw(s),this.#p.element.hidden||=!a,this.#C(),
this.#d.draw(n,this.#r==="chat"),this.#u.draw(i);const p=this.#j();this.#e("status").textContent!==p&&(this.#e("status").
textContent=p),this.#O(),this.#e("stage").hidden=!a,this.#v(this.#e("door"),!o),this.#e("lobby").hidden=!h&&!o,this.#v(this.#e(
"controls"),o)}#v(t,e){const s=e&&!t.hidden&&t.contains(this.shadowRoot?.activeElement??null);if(t.hidden=e,!s)return;const n=t===
this.#e("door")?this.#e("controls"):this.#e("door").querySelector("button");queueMicrotask(()=>n?.focus())}#j(){const{state:t,
error:e,problem:s,participants:n,you:i}=this.view,o=s?.reason==="no_device"&&!i,[a,l]=[this.#m,e??(o?null:s)];if(!l)return u(
a[t]??(n.length===1?a.alone:""),{});if(l.reason==="no_device"&&this.#c)return this.#c;if(l.reason==="token_expired"&&!this.#s)
return l.message;if(t!=="waiting")return a[l.reason??""]??l.message;const r=a[l.reason==="room_not_open"?"room_not_open":
"waiting"];return u(r,{reason:l.message,time:S(Number(l.data?.opensAt)*1e3)})}#O(){const{you:t}=this.view,e=this.#m;for(const r of b){
const[h,p,g=""]=[this.#l[r],t?.on[r]??!1,e[r]];h.hidden=!this.#t?.maySend(r)||r==="screen"&&!q(),h.setAttribute("aria-pr\
essed",String(p)),r==="screen"?y(h,p&&e.sharing||g):y(h,p?g:u(e.off,{name:g}))}const{unread:s}=this.#d,{chat:n,devices:i}=this.#l;
n.hidden=!t||this.getAttribute("chat")==="off",i.hidden=!t||this.#u.element.hidden;const{chat:o=""}=e;n.setAttribute("ar\
ia-label",s?u(e.unread,{name:o,count:String(s)}):o);const a=n.querySelector("[part=unread]")??n.appendChild(c("span","un\
read"));Object.assign(a,{hidden:!s,textContent:s>99?"99+":String(s)});for(const r of m){const h=this.#r===r&&!this.#l[r].
hidden;this.#l[r].setAttribute("aria-expanded",String(h)),this.#e(`${r}-panel`).hidden=!h}const l=m.some(r=>!this.#e(`${r}\
-panel`).hidden);this.#e("panel").hidden=!l,this.#e("stage").classList.toggle("beside",l)}#C(){const{participants:t,screens:e}=this.
view,s=(i,o)=>i.map(a=>({who:a,isScreen:o,id:`${o?"screen":"camera"} ${a.peer}`}));C(this.#o,[...s(e,!0),...s(t,!1)],()=>new k,
(i,{who:o,isScreen:a})=>{i.toggleAttribute("screen",a),i.who=o});const n=Math.ceil(Math.sqrt(t.length))||1;this.#o.style.
setProperty("--columns",String(n)),this.#o.style.setProperty("--rows",String(Math.ceil(t.length/n))),this.#o.classList.toggle(
"many",t.length>=J),this.#o.classList.toggle("presenting",e.length>0)}}class V{words;actions;element;#i=c("ul","waiting");#t;constructor(t,e){
this.words=t,this.actions=e,this.#t=f("recall",t.recall),this.#t.hidden=!0,this.#t.onclick=()=>{this.#t.hidden=!0,e.recall()},
this.element=c("div","guests","",this.#i,this.#t),this.#i.setAttribute("aria-live","polite")}draw(t){const{words:e,actions:s}=this,
n=(i,o,{identity:a})=>{const l=f(o,e[i]);return l.onclick=()=>{i==="dismiss"&&(this.#t.hidden=!1),s[i](a)},l};C(this.#i,
t.map(i=>({...i,id:i.identity})),i=>c("li","guest","",c("span","who",u(e.guest,{name:i.name})),n("admit","admit strong",
i),n("dismiss","dismiss",i))),this.element.hidden=t.length===0&&this.#t.hidden}}class G{element;unread=0;#i=c("ol","list");#t=c(
"div","messages","",this.#i);#s=c("input","input");#r=[];#c="";constructor(t,e){Object.assign(this.#s,{required:!0,autocomplete:"\
off",ariaLabel:t.message,placeholder:t.message});const s=c("form","say","",this.#s,f("send strong",t.send));s.onsubmit=async n=>{
n.preventDefault();const i=this.#s.value.trim();i&&(this.#s.value="",await e(i).catch(()=>this.#s.value||=i))},this.element=
c("div","chat-panel","",this.#t,s),Object.assign(this.#t,{role:"log",ariaLabel:t.chat,tabIndex:0})}focus(){this.#s.focus()}draw(t,e){
e&&(this.#c=t.at(-1)?.id??this.#c);const s=t.findIndex(({id:o})=>o===this.#c);if(this.unread=t.slice(s+1).filter(({isYou:o})=>!o).
length,t===this.#r)return;const n=t.slice(t.indexOf(this.#r.at(-1))+1);let i=t[t.length-n.length-1];for(const o of n)this.#i.
append(H(o,o.identity===i?.identity)),i=o;for(;this.#i.children.length>t.length;)this.#i.firstChild?.remove();this.#r=t,
n.at(-1)?.isYou&&(this.#t.scrollTop=0)}}const F=/(https?:\/\/[^\s<>"]*[^\s<>".,;:!?)\]}'])/;function H({name:d,text:t,at:e,
isYou:s},n){const i=t.split(F).map((a,l)=>l%2===0?new Text(a):Object.assign(c("a","link",a),{href:a,target:"_blank",rel:"\
noopener noreferrer"})),o=c("span","author",`${s?"":`${d} \xB7 `}${S(e)}`);return o.hidden=n,c("li",s?"message own":"mes\
sage","",o,c("p","text","",...i))}function f(d,t=""){const[e="",s=""]=d.split(" ");return Object.assign(c("button",`butt\
on ${e}`,t),{className:`plain ${s}`})}function C(d,t,e,s){const n=new Map([...d.children].map(i=>[i.id,i]));for(const i of t){
const o=n.get(i.id)??Object.assign(e(i),{id:i.id});n.delete(i.id),s?.(o,i),o.isConnected||d.append(o)}for(const i of n.values())
i.remove()}function S(d){const t=new Date(d);if(Number.isNaN(t.valueOf()))return"";const e=t.toDateString()===new Date().
toDateString();return t.toLocaleString([],e?{timeStyle:"short"}:{dateStyle:"medium",timeStyle:"short"})}const A=({origin:d,
pathname:t})=>d+t;async function X(d){const t=A(d),e=await fetch(d).catch(async()=>{const n=await fetch(d,{mode:"no-cors",
method:"HEAD"}).then(()=>!0,()=>!1);throw new Error(n?`${t} answers, but not to pages from ${location.origin}: it has to\
 send the header Access-Control-Allow-Origin`:`nobody answers at ${t}, which should give a token`)});if(!e.ok)throw new Error(
`${t} gave no token, but HTTP ${e.status}`);const s=(await e.text()).trim();if(/^[\w.~-]+$/.test(s))return s;throw new Error(
`${t} has to answer with a token as plain text, and nothing else; it sent ${JSON.stringify(s.slice(0,40))}`)}globalThis.
customElements?.get("palaver-call")??globalThis.customElements?.define("palaver-call",PalaverCall);
