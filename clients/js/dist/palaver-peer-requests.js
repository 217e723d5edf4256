import{deadline as g}from"./palaver-deadline.js";import{PalaverError as p,PeerRefused as o,RequestRefused as y}from"./palaver-errors.js";
import{newId as u}from"./palaver-requests.js";const w="palaver.ask",l="palaver.answer",m=100;export class PeerRequests{send;methods=new Map;#e=new Map;#n=0;constructor(e){
this.send=e}async ask(e,n,s,t){if(!e)throw new o("gone",`${n}: there is no such peer in the room`);if(e.role==="observer")
throw new o("forbidden",`${n}: observers say nothing, so they cannot answer`);const[r,{peer:a}]=[u(),e];let h=()=>{};return new Promise(
(d,i)=>{h=g(t,()=>i(new p(`${n}: no answer in ${t/1e3} s`,"timeout"))),this.#e.set(r,{peer:a,method:n,resolve:d,reject:i}),
this.#t(a,w,{id:r,method:n,params:s},{timeoutMs:t}).catch(c=>i(c.reason==="not_found"?new o("gone",`${n}: the peer has l\
eft`):c))}).finally(()=>(h(),this.#e.delete(r)))}handleEvent(e,n,s){if(e==="peerLeft"&&this.fail(new o("gone","the peer \
has left without an answer"),n.peer),e!=="message"||![w,l].includes(n.topic))return!1;const[t,r]=[s.get(n.from),Object(n.
data)];return t&&n.topic===l?this.#s(t,r):t&&this.#r(t,r),!0}fail(e,n){for(const s of this.#e.values())s.peer===(n??s.peer)&&
s.reject(e)}#s({peer:e},{id:n,result:s,error:t}){const r=this.#e.get(n);if(r?.peer===e){if(!t)return r.resolve(s);r.reject(
new o(String(t.reason),`${r.method}: ${t.message||"refused"}`,t.data))}}#t(e,n,s,t){return this.send({topic:n,data:s,to:[
e],id:u()},t)}async#r(e,{id:n,method:s,params:t}){const r=a=>this.#t(e.peer,l,{id:n,...a});this.#n++;try{const a=this.methods.
get(s);if(!a)throw new o("method_not_found","nobody answers that here");if(this.#n>m)throw new o("limit","too many quest\
ions at once");await r({result:await a(t,e)??null})}catch(a){await r({error:v(s,a)}).catch(()=>{})}finally{this.#n--}}}function v(f,e){
return e instanceof o?{reason:e.reason,message:e.message,data:e.data}:e instanceof y&&e.reason==="too_large"?{reason:"to\
o_large",message:"the answer is too large"}:(console.error(`the answer to ${f} failed`,e),{reason:"internal",message:"th\
e answer failed"})}
