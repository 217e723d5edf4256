import{deadline as p}from"./palaver-deadline.js";import{PalaverError as g,PeerRefused as o,RequestRefused as m}from"./palaver-errors.js";
import{newId as u}from"./palaver-requests.js";const d="palaver.ask",h="palaver.answer",y=100;export class PeerRequests{send;methods=new Map;#e=new Map;#n=0;constructor(e){
this.send=e}async ask(e,n,s,t){if(!e)throw new o("gone",`${n}: there is no such peer in the room`);if(e.role==="observer")
throw new o("forbidden",`${n}: observers say nothing, so they cannot answer`);const[r,{peer:a}]=[u(),e];let f=()=>{};return new Promise(
(w,i)=>{f=p(t,()=>i(new g(`${n}: no answer in ${t/1e3} s`,"timeout"))),this.#e.set(r,{peer:a,method:n,resolve:w,reject:i}),
this.#t(a,d,{id:r,method:n,params:s},{timeoutMs:t}).catch(c=>i(c.reason==="not_found"?new o("gone",`${n}: the peer has l\
eft`):c))}).finally(()=>(f(),this.#e.delete(r)))}handleEvent(e,n,s){if(e==="peerLeft"&&this.fail(new o("gone","the peer \
has left without an answer"),n.peer),e!=="message"||![d,h].includes(n.topic))return!1;const[t,r]=[s.get(n.from),Object(n.
data)];return t&&n.topic===h?this.#s(t,r):t&&this.#r(t,r),!0}fail(e,n){for(const s of this.#e.values())s.peer===(n??s.peer)&&
s.reject(e)}#s({peer:e},{id:n,result:s,error:t}){const r=this.#e.get(n);if(r?.peer===e){if(!t)return r.resolve(s);r.reject(
new o(String(t.reason),`${r.method}: ${t.message||"refused"}`,t.data))}}#t(e,n,s,t){return this.send({topic:n,data:s,to:[
e],id:u()},t)}async#r(e,{id:n,method:s,params:t}){const r=a=>this.#t(e.peer,h,{id:n,...a});this.#n++;try{const a=this.methods.
get(s);if(!a)throw new o("method_not_found","the peer has no handler for this method");if(this.#n>y)throw new o("limit",
"too many concurrent requests");await r({result:await a(t,e)??null})}catch(a){await r({error:v(s,a)}).catch(()=>{})}finally{
this.#n--}}}function v(l,e){return e instanceof o?{reason:e.reason,message:e.message,data:e.data}:e instanceof m&&e.reason===
"too_large"?{reason:"too_large",message:"the answer is too large"}:(console.error(`the answer to ${l} failed`,e),{reason:"\
internal",message:"the answer failed"})}
