import{LINK as O}from"./palaver-chat.js";import{DEVICES as w,Devices as T}from"./palaver-devices.js";import{PalaverError as _}from"./palaver-errors.js";
import{adopt as L,control as x,CONTROL_STYLES as $,make as c,relabel as y,sheet as R}from"./palaver-look.js";import{isInvitation as N}from"./palaver-pass.js";
import{DeviceChoice as P,explainDevices as I,fill as m,PalaverPreview as b,PREVIEW_STYLES as D}from"./palaver-preview.js";
import{canShareScreen as M}from"./palaver-sending.js";import{store as Y,load as q}from"./palaver-storage.js";import{ElementBase as z,
PalaverTile as k,upgradeProperty as U}from"./palaver-tile.js";import{INITIAL_VIEW as S,CallController as W}from"./palaver-visit.js";
export{b as PalaverPreview,k as PalaverTile};const J=R(`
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
`),B=640,V=4,C="palaver.name",F={...b.words,ready:"Ready to join?",name:"Your name",join:"Join",leave:"Leave",screen:"Sh\
are screen",sharing:"Sharing screen",chat:"Chat",unread:"{name}, {count} unread",message:"Message",send:"Send",devices:"\
Devices",participants:"Participants",controls:"Call controls",guest:"{name} would like to come in.",admit:"Let in",dismiss:"\
Not now",recall:"Show who waits outside",connecting:"Connecting\u2026",reconnecting:"Reconnecting\u2026",knocking:"Someb\
ody inside has to let you in.",waiting:"Waiting for the server. {reason}",room_not_open:"The call opens at {time}. You j\
oin by yourself then.",alone:"Nobody else is here yet.",recorded:"This call is recorded.",banned:"You may not come into \
this room.",invitation_over:"This invitation lets nobody in any more.",media_blocked:"Your network lets neither sound no\
r pictures through. Try another one, such as that of your phone.",kicked:"A moderator removed you from the call.",replaced:"\
You joined again in another window.",room_closed:"The call is over.",room_full:"The room is full. Try again when somebod\
y has left.",room_locked:"The room is locked.",token_expired:"Your time in this call is over."},v=[...w,"screen"],u=["ch\
at","devices"];export class PalaverCall extends z{static words=F;static observedAttributes=[...w,"token"];view=S;devices=new T;#i=null;#e=null;#s=!1;#r=null;#c="";#n;#p;#d;#m;#o;#h;#a;#l;constructor(){
super(),this.devices.on("problem",({error:e,missing:t})=>this.#c=I(this.#u,e,t))}get token(){return this.#i}set token(e){
this.#i=e,this.#g(e)}get client(){return this.#e?.client??null}get call(){return this.#e?.call??null}get#u(){return this.
constructor.words}connectedCallback(){U(this,"token"),this.#n||(this.#k(),this.hasAttribute("auto")&&this.join()),this.#f()}disconnectedCallback(){
queueMicrotask(()=>{this.isConnected||(this.leave(),this.devices.close())})}attributeChangedCallback(e,t,s){if(e==="toke\
n")return this.#g(s);if(!this.call){if(s==="off")return this.devices.close([e]);this.devices.wanted.add(e),this.devices.
emit("change",{})}}async join(){if(this.#e)return;const[e,t,s]=["url","room","name"].map(a=>this.getAttribute(a)||void 0),
o=s??this.#a.value.trim(),i=this.#i??this.getAttribute("token")??(()=>this.#x(o));if(!e)return this.#b({...S,state:"clos\
ed",error:new Error("<palaver-call> needs a url")});this.#s=!1;const n=this.#e=new W({url:e,room:t,token:i,name:o},this.
devices);n.on("view",a=>this.#b(a)),await n.join()}async leave(){await this.#e?.leave()}async toggle(e){await this.#e?.toggle(
e)}#g(e){e&&this.#e?.setToken(e),this.#f()}async#x(e){const t=this.getAttribute("token-url");if(t===null)throw new Error(
"<palaver-call> has neither a token nor a token-url");const s=new URL(t,document.baseURI);return s.searchParams.set("nam\
e",e),X(s)}#b(e){const[t,{client:s,call:o}]=[this.view,this];this.#s||=e.state==="joined",this.view=e.error?.reason==="t\
oken_expired"&&!this.#s?{...e,error:this.#y(e.error)}:e;const{state:i,error:n,problem:a}=this.view;i==="closed"&&([this.#e,
this.#r]=[null,null]),this.#f();const l=(r,h)=>this.dispatchEvent(new CustomEvent(r,{detail:h}));i==="joined"&&!["joined",
"reconnecting"].includes(t.state)&&l("joined",{client:s,call:o}),a&&a!==t.problem&&l("problem",{error:a}),i==="closed"&&
t.state!=="closed"&&l("left",{error:n}),l("view",this.view)}#y({message:e}){const t=this.#i===null&&!this.hasAttribute("\
token")&&this.getAttribute("token-url"),s=t?`${A(new URL(t,document.baseURI))} gave an old token`:"<palaver-call> has an\
 old token";return new _(`${s}: ${e}`,"token_expired")}#k(){const e=this.#u,t=r=>r?.catch(h=>this.call?.problem(h));this.#h=
Object.assign(new b,{devices:this.devices,words:e}),this.#h.setAttribute("part","preview"),this.#h.toggleAttribute("auto",
this.hasAttribute("preview")),this.#a=c("input","input"),Object.assign(this.#a,{required:!0,autocomplete:"name",value:q(
C)});const s=c("form","door","",c("p","title",e.ready),c("label","label",e.name,this.#a),f("join",e.join,!0));s.onsubmit=
r=>{r.preventDefault(),this.#a.disabled||Y(C,this.#a.value.trim()),this.join()},this.#p=new H(e,{admit:r=>{t(this.#e?.guests.
admit(r))},dismiss:r=>this.#e?.guests.dismiss(r),recall:()=>this.#e?.guests.recall()}),this.#d=new K(e,async r=>{await this.#e?.
chat.say(r).catch(h=>{throw this.call?.problem(h),h})}),this.#m=new P(e,(r,h)=>this.devices.choose(r,h)),this.#o=c("div",
"tiles"),Object.assign(this.#o,{role:"group",ariaLabel:e.participants,tabIndex:0});const o=c("section","panel","",this.#d.
element,c("div","devices-panel","",this.#m.element));o.onkeydown=({key:r})=>{r==="Escape"&&this.#r&&this.#v(this.#r)};const i=[
...v,...u].map(r=>[r,x(r,e[r]??"")]);this.#l=Object.fromEntries(i);for(const r of v)this.#l[r].onclick=()=>{this.toggle(
r)};for(const r of u)this.#l[r].onclick=()=>this.#v(r);const n=x("leave",e.leave??"");n.onclick=()=>{this.leave()};const a=c(
"div","controls","",...i.map(([,r])=>r),n);Object.assign(a,{role:"group",ariaLabel:e.controls,tabIndex:-1});const l=c("p",
"status");l.setAttribute("role","status"),this.#n=c("div","frame","",this.#p.element,c("p","recorded",e.recorded),c("div",
"stage","",this.#o,o),c("div","lobby","",s),l,a),this.#n.className="frame",this.attachShadow({mode:"open"}).append(this.#n);
for(const r of[$,D,J])L(this.#n,r);new ResizeObserver(([r])=>this.#n?.classList.toggle("narrow",(r?.contentRect.width??0)<
B)).observe(this)}#v(e){this.#r=e===this.#r?null:e,this.#f(),this.#r==="chat"?this.#d.focus():this.#r||this.#l[e].focus()}#t(e){
return this.#n?.querySelector(`[part=${e}]`)}#f(){if(!this.#n)return;const{state:e,recorded:t,guests:s,messages:o,options:i}=this.
view,[n,a]=[["idle","closed"].includes(e),["joined","reconnecting"].includes(e)],l=this.#i??this.getAttribute("token")??
"",r=!this.hasAttribute("name")&&(!l||typeof l=="string"&&N(l));this.#a.parentElement.hidden=this.#a.disabled=!r;const h=!a&&
this.getAttribute("preview")!=="off"&&!(this.hasAttribute("auto")&&e==="connecting");h?this.#h.isConnected||this.#t("lob\
by").prepend(this.#h):this.#h.remove(),this.#t("recorded").hidden=!t,this.#p.draw(s),this.#p.element.hidden||=!a,this.#j(),
this.#d.draw(o,this.#r==="chat"),this.#m.draw(i);const p=this.#S();this.#t("status").textContent!==p&&(this.#t("status").
textContent=p),this.#C(),this.#t("stage").hidden=!a,this.#w(this.#t("door"),!n),this.#t("lobby").hidden=!h&&!n,this.#w(this.#t(
"controls"),n)}#w(e,t){const s=t&&!e.hidden&&e.contains(this.shadowRoot?.activeElement??null);if(e.hidden=t,!s)return;const o=e===
this.#t("door")?this.#t("controls"):this.#t("door").querySelector("button");queueMicrotask(()=>o?.focus())}#S(){const{state:e,
error:t,problem:s,participants:o,you:i}=this.view,n=s?.reason==="no_device"&&!i,[a,l]=[this.#u,t??(n?null:s)];if(!l)return m(
a[e]??(o.length===1?a.alone:""),{});if(l.reason==="no_device"&&this.#c)return this.#c;if(l.reason==="token_expired"&&!this.#s)
return l.message;if(e!=="waiting")return a[l.reason??""]??l.message;const r=a[l.reason==="room_not_open"?"room_not_open":
"waiting"];return m(r,{reason:l.message,time:E(Number(l.data?.opensAt)*1e3)})}#C(){const{you:e}=this.view,t=this.#u;for(const r of v){
const[h,p,g=""]=[this.#l[r],e?.on[r]??!1,t[r]];h.hidden=!this.#e?.maySend(r)||r==="screen"&&!M(),h.setAttribute("aria-pr\
essed",String(p)),r==="screen"?y(h,p&&t.sharing||g):y(h,p?g:m(t.off,{name:g}))}const{unread:s}=this.#d,{chat:o,devices:i}=this.#l;
o.hidden=!e||this.getAttribute("chat")==="off",i.hidden=!e||this.#m.element.hidden;const{chat:n=""}=t;o.setAttribute("ar\
ia-label",s?m(t.unread,{name:n,count:String(s)}):n);const a=o.querySelector("[part=unread]")??o.appendChild(c("span","un\
read"));Object.assign(a,{hidden:!s,textContent:s>99?"99+":String(s)});for(const r of u){const h=this.#r===r&&!this.#l[r].
hidden;this.#l[r].setAttribute("aria-expanded",String(h)),this.#t(`${r}-panel`).hidden=!h}const l=u.some(r=>!this.#t(`${r}\
-panel`).hidden);this.#t("panel").hidden=!l,this.#t("stage").classList.toggle("beside",l)}#j(){const{participants:e,screens:t}=this.
view,s=(n,a)=>n.map(l=>({who:l,isScreen:a,id:`${a?"screen":"camera"} ${l.peer}`})),o=[...s(t,!0),...s(e,!1)];j(this.#o,o,
()=>new k,(n,{who:a,isScreen:l})=>{n.toggleAttribute("screen",l),n.who=a});const i=Math.ceil(Math.sqrt(e.length))||1;this.#o.
style.setProperty("--columns",String(i)),this.#o.style.setProperty("--rows",String(Math.ceil(e.length/i))),this.#o.classList.
toggle("many",e.length>=V),this.#o.classList.toggle("presenting",t.length>0)}}class H{words;actions;element;#i=c("ul","w\
aiting");#e;constructor(e,t){this.words=e,this.actions=t,this.#e=f("recall",e.recall),this.#e.hidden=!0,this.#e.onclick=
()=>{this.#e.hidden=!0,t.recall()},this.element=c("div","guests","",this.#i,this.#e),this.#i.setAttribute("aria-live","p\
olite")}draw(e){const{words:t,actions:s}=this,o=(i,{identity:n})=>{const a=f(i,t[i],i==="admit");return a.onclick=()=>{i===
"dismiss"&&(this.#e.hidden=!1),s[i](n)},a};j(this.#i,e.map(i=>({...i,id:i.identity})),i=>c("li","guest","",c("span","who",
m(t.guest,{name:i.name})),o("admit",i),o("dismiss",i))),this.element.hidden=e.length===0&&this.#e.hidden}}class K{element;unread=0;#i=c(
"ol","list");#e=c("div","messages","",this.#i);#s=c("input","input");#r=[];#c="";constructor(e,t){Object.assign(this.#s,
{required:!0,autocomplete:"off",ariaLabel:e.message,placeholder:e.message});const s=c("form","say","",this.#s,f("send",e.
send,!0));s.onsubmit=async o=>{o.preventDefault();const i=this.#s.value.trim();i&&(this.#s.value="",await t(i).catch(()=>this.#s.
value||=i))},this.element=c("div","chat-panel","",this.#e,s),Object.assign(this.#e,{role:"log",ariaLabel:e.chat,tabIndex:0})}focus(){
this.#s.focus()}draw(e,t){t&&(this.#c=e.at(-1)?.id??this.#c);const s=e.findIndex(({id:n})=>n===this.#c);if(this.unread=e.
slice(s+1).filter(({isYou:n})=>!n).length,e===this.#r)return;const o=e.slice(e.indexOf(this.#r.at(-1))+1);let i=e[e.length-
o.length-1];for(const n of o)this.#i.append(G(n,n.identity===i?.identity)),i=n;for(;this.#i.children.length>e.length;)this.#i.
firstChild?.remove();this.#r=e,o.at(-1)?.isYou&&(this.#e.scrollTop=0)}}function G({name:d,text:e,at:t,isYou:s},o){const i=e.
split(O).map((a,l)=>l%2===0?new Text(a):Object.assign(c("a","link",a),{href:a,target:"_blank",rel:"noopener noreferrer"})),
n=c("span","author",`${s?"":`${d} \xB7 `}${E(t)}`);return n.hidden=o,c("li",s?"message own":"message","",n,c("p","text",
"",...i))}const f=(d,e="",t=!1)=>Object.assign(c("button",`button ${d}`,e),{className:t?"plain strong":"plain"});function j(d,e,t,s){
const o=new Map([...d.children].map(i=>[i.id,i]));for(const i of e){const n=o.get(i.id)??Object.assign(t(i),{id:i.id});o.
delete(i.id),s?.(n,i),n.isConnected||d.append(n)}for(const i of o.values())i.remove()}function E(d){const e=new Date(d);
if(Number.isNaN(e.valueOf()))return"";const t=e.toDateString()===new Date().toDateString();return e.toLocaleString([],t?
{timeStyle:"short"}:{dateStyle:"medium",timeStyle:"short"})}const A=({origin:d,pathname:e})=>d+e;async function X(d){const e=A(
d),t=await fetch(d).catch(async()=>{const o=await fetch(d,{mode:"no-cors",method:"HEAD"}).then(()=>!0,()=>!1);throw new Error(
o?`${e} answers, but not to pages from ${location.origin}: it has to send the header Access-Control-Allow-Origin`:`nobod\
y answers at ${e}, which should give a token`)});if(!t.ok)throw new Error(`${e} gave no token, but HTTP ${t.status}`);const s=(await t.
text()).trim();if(/^[\w.~-]+$/.test(s))return s;throw new Error(`${e} has to answer with a token as plain text, and noth\
ing else; it sent ${JSON.stringify(s.slice(0,40))}`)}globalThis.customElements?.get("palaver-call")??globalThis.customElements?.
define("palaver-call",PalaverCall);
