const u=3e3,p=Object.freeze({1002:"protocol_error",1003:"protocol_error",1007:"protocol_error",1009:"too_large",4001:"sh\
utdown",4002:"slow_consumer",4003:"no_pong",4005:"token_expired",4010:"state_gap",4013:"rate_limited",4501:"token_invali\
d",4502:"kicked",4503:"banned",4504:"replaced",4505:"protocol_error",4506:"room_closed"});export class PalaverError extends Error{reason;constructor(e,t){
super(e),this.reason=t,this.name=new.target.name}}export class RequestRefused extends PalaverError{method;code;data;retry;constructor(e,t){
super(t.message,t.data?.reason??"internal"),this.method=e,this.code=t.code,this.data=t.data??{},this.retry=this.data.retry??
"never"}get waitMs(){return this.retry==="same"?this.data.afterMs??null:null}}export class PeerRefused extends PalaverError{data;constructor(e,t=e,a){
super(t,e),this.data=a}}export class ConnectionLost extends PalaverError{code;final;status;constructor(e,t=""){super(t||
`the connection closed (${e})`,p[e]??(e===1e3?"closed":"unreachable")),this.code=e,this.final=e>=4500&&e<=4999||[1e3,1002,
1003,1007,1009].includes(e)}}const g={403:"gateway.origins does not let this client or page in",404:"the path of the gat\
eway is another, /v1 as a rule",426:"a proxy in between does not pass WebSockets on",502:"a proxy does not reach the nod\
e",503:"the node is full or shuts down, or a proxy does not reach it",504:"a proxy does not reach the node"};export async function diagnoseHandshake(s,e){
const t=new URL(e.replace(/^ws/,"http"),globalThis.location?.href),{origin:a}=globalThis.location??{};a&&(t.search=String(
new URLSearchParams({origin:a})));const n=o=>fetch(t,{mode:o,cache:"no-store",signal:AbortSignal.timeout(3e3)});try{const{
status:o,headers:r,redirected:c,url:i}=await n("cors"),h=c?`it redirects to ${i.split("?")[0]}`:g[o]??"it is no gateway",
d=r.get("server")??"the server",l=`${e} opens no WebSocket: ${d} answers with HTTP ${o} (${h})`;return Object.assign(new ConnectionLost(
s.code,l),{status:o})}catch{const o=await n("no-cors").then(()=>`${e} opens no WebSocket: a server answers that is no ga\
teway (the path is wrong, or a proxy does not reach the node)`,({cause:r})=>`nobody answers at ${e}${r?`: ${r.message||r.
code}`:""}`);return new ConnectionLost(s.code,o)}}
