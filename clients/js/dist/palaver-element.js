import{INITIAL_VIEW as v,CallController as O}from"./palaver-call-controller.js";import{LINK as T}from"./palaver-chat.js";
import{isInvitation as _}from"./palaver-credentials.js";import{canShareScreen as L}from"./palaver-device-publisher.js";import{
DEVICES as x,Devices as $}from"./palaver-devices.js";import{adopt as R,CONTROL_STYLES as N,defineElement as P,ElementBase as I,
fill as m,make as l,makeControl as y,setCaption as k,styleSheet as D,upgradeProperty as M}from"./palaver-dom.js";import{
PalaverError as Y}from"./palaver-errors.js";import{DeviceSelectors as q,explainDeviceError as z,PalaverPreview as w,PREVIEW_STYLES as U}from"./palaver-preview.js";
import{store as W,load as J}from"./palaver-storage.js";import{PalaverTile as S}from"./palaver-tile.js";export{w as PalaverPreview,
S as PalaverTile};const V=D(`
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
`),B=640,F=4,C="palaver.name",H={...w.words,ready:"Ready to join?",name:"Your name",join:"Join",leave:"Leave",screen:"Sh\
are screen",sharing:"Sharing screen",chat:"Chat",unread:"{name}, {count} unread",message:"Message",send:"Send",devices:"\
Devices",participants:"Participants",controls:"Call controls",guest:"{name} would like to come in.",admit:"Let in",dismiss:"\
Not now",recall:"Show who waits outside",connecting:"Connecting\u2026",reconnecting:"Reconnecting\u2026",knocking:"Someb\
ody inside has to let you in.",waiting:"Waiting for the server. {reason}",room_not_open:"The call opens at {time}. You j\
oin by yourself then.",alone:"Nobody else is here yet.",recorded:"This call is recorded.",audience:"Audience: {count}",banned:"\
You may not come into this room.",invitation_over:"This invitation lets nobody in any more.",media_blocked:"Your network\
 lets neither sound nor pictures through. Try another one, such as that of your phone.",kicked:"A moderator removed you \
from the call.",replaced:"You joined again in another window.",room_closed:"The call is over.",room_full:"The room is fu\
ll. Try again when somebody has left.",room_locked:"The room is locked.",token_expired:"Your time in this call is over."},
b=[...x,"screen"],f=["chat","devices"];export class PalaverCall extends I{static words=H;static observedAttributes=[...x,
"token"];view=v;devices=new $;#i=null;#e=null;#n=!1;#r=null;#c="";#s;#u;#h;#m;#o;#d;#a;#l;constructor(){super(),this.devices.
on("problem",({error:e,missing:i})=>this.#c=z(this.#p,e,i))}get token(){return this.#i}set token(e){this.#i=e,this.#g(e)}get client(){
return this.#e?.client??null}get call(){return this.#e?.call??null}get#p(){return this.constructor.words}connectedCallback(){
M(this,"token"),this.#s||(this.#k(),this.hasAttribute("auto")&&this.join()),this.#f()}disconnectedCallback(){queueMicrotask(
()=>{this.isConnected||(this.leave(),this.devices.close())})}attributeChangedCallback(e,i,n){if(e==="token")return this.#g(
n);if(!this.call){if(n==="off")return this.devices.close([e]);this.devices.wanted.add(e),this.devices.emit("change",{})}}async join(){
if(this.#e)return;const[e,i,n]=["url","room","name"].map(o=>this.getAttribute(o)||void 0),s=n??this.#a.value.trim(),r=this.#i??
this.getAttribute("token")??(()=>this.#x(s));if(!e)return this.#w({...v,state:"closed",error:new Error("<palaver-call> n\
eeds a url")});this.#n=!1,this.#e=new O({url:e,room:i,token:r,name:s},this.devices),this.#e.on("view",o=>this.#w(o)),await this.#e.
join()}async leave(){await this.#e?.leave()}async toggle(e){await this.#e?.toggle(e)}#g(e){e&&this.#e?.setToken(e),this.#f()}async#x(e){
const i=this.getAttribute("token-url");if(i===null)throw new Error("<palaver-call> has neither a token nor a token-url");
const n=new URL(i,document.baseURI);return n.searchParams.set("name",e),Q(n)}#w(e){const[i,{client:n,call:s}]=[this.view,
this];this.#n||=e.state==="joined",this.view=e.error?.reason==="token_expired"&&!this.#n?{...e,error:this.#y(e.error)}:e;
const{state:r,error:o,problem:a}=this.view;r==="closed"&&([this.#e,this.#r]=[null,null]),this.#f();const t=(c,h)=>this.dispatchEvent(
new CustomEvent(c,{detail:h}));r==="joined"&&!["joined","reconnecting"].includes(i.state)&&t("joined",{client:n,call:s}),
a&&a!==i.problem&&t("problem",{error:a}),r==="closed"&&i.state!=="closed"&&t("left",{error:o}),t("view",this.view)}#y({message:e}){
const i=this.#i===null&&!this.hasAttribute("token")&&this.getAttribute("token-url"),n=i?`${E(new URL(i,document.baseURI))}\
 gave an old token`:"<palaver-call> has an old token";return new Y(`${n}: ${e}`,"token_expired")}#k(){const e=this.#p;this.#d=
Object.assign(new w,{devices:this.devices,words:e}),this.#d.setAttribute("part","preview"),this.#d.toggleAttribute("auto",
this.hasAttribute("preview")),this.#a=l("input","input"),Object.assign(this.#a,{required:!0,autocomplete:"name",value:J(
C)});const i=l("form","door","",l("p","title",e.ready),l("label","label",e.name,this.#a),g("join",e.join,!0));i.onsubmit=
t=>{t.preventDefault(),this.#a.disabled||W(C,this.#a.value.trim()),this.join()},this.#u=new K(e,{admit:t=>{this.#e?.guests.
admit(t).catch(c=>this.call?.problem(c))},dismiss:t=>this.#e?.guests.dismiss(t),recall:()=>this.#e?.guests.recall()}),this.#h=
new G(e,async t=>{await this.#e?.chat.say(t).catch(c=>{throw this.call?.problem(c),c})}),this.#m=new q(e,(t,c)=>this.devices.
choose(t,c)),this.#o=l("div","tiles"),Object.assign(this.#o,{role:"group",ariaLabel:e.participants,tabIndex:0});const n=l(
"section","panel","",this.#h.element,l("div","devices-panel","",this.#m.element));n.onkeydown=({key:t})=>{t==="Escape"&&
this.#r&&this.#b(this.#r)};const s=[...b,...f].map(t=>[t,y(t,e[t]??"")]);this.#l=Object.fromEntries(s);for(const t of b)
this.#l[t].onclick=()=>{this.toggle(t)};for(const t of f)this.#l[t].onclick=()=>this.#b(t);const r=y("leave",e.leave??"");
r.onclick=()=>{this.leave()};const o=l("div","controls","",...s.map(([,t])=>t),r);Object.assign(o,{role:"group",ariaLabel:e.
controls,tabIndex:-1});const a=l("p","status");a.setAttribute("role","status"),this.#s=l("div","frame","",this.#u.element,
l("p","recorded",e.recorded),l("p","audience"),l("div","stage","",this.#o,n),l("div","lobby","",i),a,o),this.#s.className=
"frame",this.attachShadow({mode:"open"}).append(this.#s);for(const t of[N,U,V])R(this.#s,t);new ResizeObserver(([t])=>this.#s?.
classList.toggle("narrow",(t?.contentRect.width??0)<B)).observe(this)}#b(e){this.#r=e===this.#r?null:e,this.#f(),this.#r===
"chat"?this.#h.focus():this.#r||this.#l[e].focus()}#t(e){return this.#s?.querySelector(`[part=${e}]`)}#f(){if(!this.#s)return;
const{state:e,recorded:i,audience:n,guests:s,messages:r,options:o}=this.view,[a,t]=[["idle","closed"].includes(e),["join\
ed","reconnecting"].includes(e)],c=this.#i??this.getAttribute("token")??"",h=!this.hasAttribute("name")&&(!c||typeof c==
"string"&&_(c));this.#a.parentElement.hidden=this.#a.disabled=!h;const p=!t&&this.getAttribute("preview")!=="off"&&!(this.
hasAttribute("auto")&&e==="connecting");p?this.#d.isConnected||this.#t("lobby").prepend(this.#d):this.#d.remove(),this.#t(
"recorded").hidden=!i,this.#t("audience").hidden=!n,this.#t("audience").textContent=m(this.#p.audience??"{count}",{count:n.
toLocaleString()}),this.#u.draw(s),this.#u.element.hidden||=!t,this.#j(),this.#h.draw(r,this.#r==="chat"),this.#m.draw(o);
const u=this.#S();this.#t("status").textContent!==u&&(this.#t("status").textContent=u),this.#C(),this.#t("stage").hidden=
!t,this.#v(this.#t("door"),!a),this.#t("lobby").hidden=!p&&!a,this.#v(this.#t("controls"),a)}#v(e,i){const n=i&&!e.hidden&&
e.contains(this.shadowRoot?.activeElement??null);if(e.hidden=i,!n)return;const s=e===this.#t("door")?this.#t("controls"):
this.#t("door").querySelector("button");queueMicrotask(()=>s?.focus())}#S(){const{state:e,error:i,problem:n,participants:s,
you:r}=this.view,o=n?.reason==="no_device"&&!r,[a,t]=[this.#p,i??(o?null:n)];if(!t)return m(a[e]??(s.length===1&&!this.view.
audience?a.alone:""),{});if(t.reason==="no_device"&&this.#c)return this.#c;if(t.reason==="token_expired"&&!this.#n)return t.
message;if(e!=="waiting")return a[t.reason??""]??t.message;const c=a[t.reason==="room_not_open"?"room_not_open":"waiting"];
return m(c,{reason:t.message,time:A(Number(t.data?.opensAt)*1e3)})}#C(){const{you:e}=this.view,i=this.#p;for(const c of b){
const[h,p,u=""]=[this.#l[c],e?.on[c]??!1,i[c]];h.hidden=!this.#e?.maySend(c)||c==="screen"&&!L(),h.setAttribute("aria-pr\
essed",String(p)),c==="screen"?k(h,p&&i.sharing||u):k(h,p?u:m(i.off,{name:u}))}const{unread:n}=this.#h,{chat:s,devices:r}=this.#l;
s.hidden=!e||this.getAttribute("chat")==="off",r.hidden=!e||this.#m.element.hidden;const{chat:o=""}=i;s.setAttribute("ar\
ia-label",n?m(i.unread,{name:o,count:String(n)}):o);const a=s.querySelector("[part=unread]")??s.appendChild(l("span","un\
read"));Object.assign(a,{hidden:!n,textContent:n>99?"99+":String(n)});for(const c of f){const h=this.#r===c&&!this.#l[c].
hidden;this.#l[c].setAttribute("aria-expanded",String(h)),this.#t(`${c}-panel`).hidden=!h}const t=f.some(c=>!this.#t(`${c}\
-panel`).hidden);this.#t("panel").hidden=!t,this.#t("stage").classList.toggle("beside",t)}#j(){const{participants:e,screens:i}=this.
view,n=(o,a)=>o.map(t=>({who:t,isScreen:a,id:`${a?"screen":"camera"} ${t.peer}`})),s=[...n(i,!0),...n(e,!1)];j(this.#o,s,
()=>new S,(o,{who:a,isScreen:t})=>{o.toggleAttribute("screen",t),o.who=a});const r=Math.ceil(Math.sqrt(e.length))||1;this.#o.
style.setProperty("--columns",String(r)),this.#o.style.setProperty("--rows",String(Math.ceil(e.length/r))),this.#o.classList.
toggle("many",e.length>=F),this.#o.classList.toggle("presenting",i.length>0)}}class K{words;actions;element;#i=l("ul","w\
aiting");#e;constructor(e,i){this.words=e,this.actions=i,this.#e=g("recall",e.recall),this.#e.hidden=!0,this.#e.onclick=
()=>{this.#e.hidden=!0,i.recall()},this.element=l("div","guests","",this.#i,this.#e),this.#i.setAttribute("aria-live","p\
olite")}draw(e){const{words:i,actions:n}=this,s=(r,{identity:o})=>{const a=g(r,i[r],r==="admit");return a.onclick=()=>{r===
"dismiss"&&(this.#e.hidden=!1),n[r](o)},a};j(this.#i,e.map(r=>({...r,id:r.identity})),r=>l("li","guest","",l("span","who",
m(i.guest,{name:r.name})),s("admit",r),s("dismiss",r))),this.element.hidden=e.length===0&&this.#e.hidden}}class G{element;unread=0;#i=l(
"ol","list");#e=l("div","messages","",this.#i);#n=l("input","input");#r=[];#c="";constructor(e,i){Object.assign(this.#n,
{required:!0,autocomplete:"off",ariaLabel:e.message,placeholder:e.message});const n=l("form","say","",this.#n,g("send",e.
send,!0));n.onsubmit=async s=>{s.preventDefault();const r=this.#n.value.trim();r&&(this.#n.value="",await i(r).catch(()=>this.#n.
value||=r))},this.element=l("div","chat-panel","",this.#e,n),Object.assign(this.#e,{role:"log",ariaLabel:e.chat,tabIndex:0})}focus(){
this.#n.focus()}draw(e,i){i&&(this.#c=e.at(-1)?.id??this.#c);const n=e.findIndex(({id:o})=>o===this.#c);if(this.unread=e.
slice(n+1).filter(({isYou:o})=>!o).length,e===this.#r)return;const s=e.slice(e.indexOf(this.#r.at(-1))+1);let r=e[e.length-
s.length-1];for(const o of s)this.#i.append(X(o,o.identity===r?.identity)),r=o;for(;this.#i.children.length>e.length;)this.#i.
firstChild?.remove();this.#r=e,s.at(-1)?.isYou&&(this.#e.scrollTop=0)}}function X({name:d,text:e,at:i,isYou:n},s){const r=e.
split(T).map((a,t)=>t%2===0?new Text(a):Object.assign(l("a","link",a),{href:a,target:"_blank",rel:"noopener noreferrer"})),
o=l("span","author",`${n?"":`${d} \xB7 `}${A(i)}`);return o.hidden=s,l("li",n?"message own":"message","",o,l("p","text",
"",...r))}const g=(d,e="",i=!1)=>Object.assign(l("button",`button ${d}`,e),{className:i?"plain strong":"plain"});function j(d,e,i,n){
const s=new Map([...d.children].map(r=>[r.id,r]));for(const r of e){const o=s.get(r.id)??Object.assign(i(r),{id:r.id});s.
delete(r.id),n?.(o,r),o.isConnected||d.append(o)}for(const r of s.values())r.remove()}function A(d){const e=new Date(d);
if(Number.isNaN(e.valueOf()))return"";const i=e.toDateString()===new Date().toDateString();return e.toLocaleString([],i?
{timeStyle:"short"}:{dateStyle:"medium",timeStyle:"short"})}const E=({origin:d,pathname:e})=>d+e;async function Q(d){const e=E(
d),i=await fetch(d).catch(async()=>{const s=await fetch(d,{mode:"no-cors",method:"HEAD"}).then(()=>!0,()=>!1);throw new Error(
s?`${e} answers, but not to pages from ${location.origin}: it has to send the header Access-Control-Allow-Origin`:`nobod\
y answers at ${e}, which should give a token`)});if(!i.ok)throw new Error(`${e} gave no token, but HTTP ${i.status}`);const n=(await i.
text()).trim();if(/^[\w.~-]+$/.test(n))return n;throw new Error(`${e} has to answer with a token as plain text, and noth\
ing else; it sent ${JSON.stringify(n.slice(0,40))}`)}P("palaver-call",PalaverCall);
