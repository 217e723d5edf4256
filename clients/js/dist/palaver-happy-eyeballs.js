import{deadline as v}from"./palaver-deadline.js";import{ConnectionLost as p,PalaverError as d}from"./palaver-errors.js";
const w="palaver.v1",b=1e4,f=300;function T(o,n){try{return new n(o,[w])}catch(c){throw new d(`${o} cannot be opened: ${c.
message}`,"invalid_params")}}function S(o,n,c){return new Promise((l,m)=>{const e=T(o,c),s=()=>{a(),n.removeEventListener(
"abort",i),e.onopen=e.onclose=null},t=(r,u)=>{s(),e.close(),m(new p(r,u))},i=()=>t(1006,"given up"),a=v(b,()=>t(1006,"th\
e server does not answer"));n.addEventListener("abort",i),e.onerror=()=>{},e.onopen=()=>(s(),l({url:o,socket:e})),e.onclose=
({code:r,reason:u})=>t(r,u)})}export function openFirst(o,n,c=WebSocket){return new Promise((l,m)=>{let e=0,s;const t=i=>{
clearTimeout(s);const a=n.signal.aborted?null:o.next();if(!a||a.done){e||m(i);return}e++,s=setTimeout(t,f,i),S(a.value,n.
signal,c).then(r=>{clearTimeout(s),l(r),n.abort()},r=>{e--,t(r)})};t(new p(1006,"given up"))})}
