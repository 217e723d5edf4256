import{deadline as d}from"./palaver-deadline.js";import{ConnectionLost as v,PalaverError as w}from"./palaver-errors.js";
import{withRoomHint as f}from"./palaver-route.js";const b="palaver.v1",T=1e4,S=300;function g(o,n,i){try{return new n(f(
o,i),[b])}catch(c){throw new w(`${o} cannot be opened: ${c.message}`,"invalid_params")}}function h(o,n,i,c){return new Promise(
(m,p)=>{const e=g(o,i,c),s=()=>{l(),n.removeEventListener("abort",a),e.onopen=e.onclose=null},t=(r,u)=>{s(),e.close(),p(
new v(r,u))},a=()=>t(1006,"given up"),l=d(T,()=>t(1006,"the server does not answer"));n.addEventListener("abort",a),e.onerror=
()=>{},e.onopen=()=>(s(),m({url:o,socket:e})),e.onclose=({code:r,reason:u})=>t(r,u)})}export function openFirst(o,n,i=WebSocket,c){
return new Promise((m,p)=>{let e=0,s;const t=a=>{clearTimeout(s);const l=n.signal.aborted?null:o.next();if(!l||l.done){e||
p(a);return}e++,s=setTimeout(t,S,a),h(l.value,n.signal,i,c).then(r=>{clearTimeout(s),m(r),n.abort()},r=>{e--,t(r)})};t(new v(
1006,"given up"))})}
