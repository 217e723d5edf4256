import{prepareConnections as h}from"./palaver-call.js";import{Chat as c}from"./palaver-chat.js";import{DevicePublisher as u}from"./palaver-device-publisher.js";
import{DEVICES as a,Devices as m}from"./palaver-devices.js";import{Emitter as d}from"./palaver-emitter.js";import{PalaverError as p}from"./palaver-errors.js";
import{WaitingGuests as f}from"./palaver-guests.js";import{callOf as v}from"./palaver-media.js";import{Palaver as g}from"./palaver.js";
export const INITIAL_VIEW={state:"idle",error:null,problem:null,participants:[],you:null,tiles:[],screens:[],recorded:!1,
audience:0,messages:[],guests:[],options:{microphone:[],camera:[],speaker:[]}};export class CallController extends d{devices;client;view;chat;guests;#s;#t=null;#i=!1;#n;constructor(e,t=new m,i=new g(
e.url)){super(),this.devices=t,this.client=i,this.#s=e,this.chat=new c(i),this.guests=new f(i),this.view={...INITIAL_VIEW,
options:t.options},this.chat.on("message",()=>this.#e({messages:this.chat.messages})),this.guests.on("change",s=>this.#e(
{guests:s})),this.#n=[t.on("problem",({error:s,missing:o})=>this.#e({problem:s.reason?s:w(o,s)})),t.on("options",s=>this.#e(
{options:s})),t.watch(),i.on("youRole",()=>this.#e({})),i.on("state",({state:s,error:o=null})=>{s==="closed"?this.#l(this.#i?
null:o):s==="waiting"?this.#h(o):(s!=="connecting"||this.view.state==="idle")&&this.#c(s)})]}get call(){return this.#t?.
call??null}get#o(){return a.filter(e=>this.view.you?.on[e])}async join(){const{room:e,token:t,name:i,attributes:s,call:o}=this.#s;
setTimeout(h),await this.client.join({room:e,token:t,name:i||void 0,attributes:s,call:o,wait:!0}).catch(()=>{})}setToken(e){
this.#s={...this.#s,token:e},this.client.setToken(e)}#h(e){const t=e?.reason==="room_locked"?"knocking":"waiting",i=t===
"waiting"?e:null;(t!==this.view.state||i?.reason!==this.view.problem?.reason)&&this.#e({state:t,problem:i})}#c(e){e==="j\
oined"&&!this.#t&&(this.#e({problem:null}),this.#r(a.filter(t=>this.#s[t]!==!1&&this.devices.wanted.has(t)))),this.#e({state:e})}#r(e){
const t=this.makeCall(),i=this.makePublisher(t);this.#t={call:t,publisher:i},t.on("problem",({error:s})=>{s.reason==="ot\
her_call"?this.#u():this.#e({problem:s})}),t.on("state",({participants:s,recorded:o,audience:r})=>{s===this.view.participants&&
o===this.view.recorded&&r===this.view.audience||this.#e({...b(s),recorded:o,audience:r})}),this.emit("call",this.#t),t.start(
{videos:this.#s.videos??"auto"}),t.state.changed(),i.open(e.filter(s=>this.maySend(s)))}makeCall(){return v(this.client)}makePublisher(e){
return new u(e,this.devices)}#u(){const e=this.#o;this.#a(),this.#r(e)}maySend(e){const{role:t="observer",grants:i={}}=this.
client.you??{},s=i.canPublishSources,o=!Array.isArray(s)||s.length===0||s.includes(e);return t!=="observer"&&i.canPublish!==
!1&&!i.hidden&&o}async toggle(e){this.view.problem&&this.#e({problem:null}),await this.#t?.publisher.toggle(e)}async leave(){
this.#i=!0,this.#l(null),await this.client.leave()}#a(){if(!this.#t)return;const{devices:e}=this,t=this.#o;this.#t.publisher.
end(),this.#t.call.close(),this.#t=null,e.close(),e.open([]).then(()=>{for(const i of t)e.wanted.add(i);e.emit("change",
{})})}#l(e){if(this.view.state!=="closed"){this.#a();for(const t of this.#n)t();this.#e({...INITIAL_VIEW,state:"closed",
error:e,messages:this.view.messages,options:this.view.options})}}#e(e){this.view={...this.view,...e},this.emit("view",this.
view)}}const w=(n,{message:e,name:t})=>new p(`the browser gives no ${n.join(" and no ")}: ${e||t}`,"no_device");export function splitByCamera(n){
return!n.cameras||n.cameras.length<2?[n]:n.cameras.map((e,t)=>{const i=e.track&&{camera:e.track},s={...n,cameras:[e],reduced:{
...e.reduced&&{camera:e.reduced}}},{camera:o,...r}=n.tracks;if(t===0)return{...s,tracks:{...r,...i}};const l=`${n.name} \
(${e.label||t+1})`;return{...s,id:`${n.id} ${e.id}`,name:l,speaks:!1,tracks:{...i},more:[]}})}const b=n=>({participants:n,
you:n.find(({isYou:e})=>e)??null,tiles:n.flatMap(splitByCamera),screens:n.filter(({isYou:e,on:t,tracks:i})=>!e&&t.screen&&
i.screen)});
