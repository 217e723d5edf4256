import{RequestRefused as m}from"./palaver-errors.js";import{openFirst as l}from"./palaver-happy-eyeballs.js";const M=100,
d=500,_=1e4,f=900,p=3e3,R=1e4,T=["timeout","unreachable","unavailable","node_draining","shutdown","room_not_open"];export function joinRetryMs({
reason:e,status:t,data:n}){return e==="room_locked"?n?.mode==="knock"?f:null:!T.includes(e)||t?null:Math.min(Math.max(n?.
afterMs??0,p*(1-Math.random()/2)),R)}export class Reconnector{route;onAttempt;wake=()=>{};#o=0;#t=0;constructor(t,n,o){this.
route=n,this.onAttempt=o,n.lost(t)}async open(t,n,o,u){const s=!this.route.untried.length,i=s?this.#e():0,a=this.#n(t,i);
if(s){const c=t instanceof m?t.data.afterMs??0:0;await new Promise(r=>{const h=setTimeout(r,i+c);this.wake=()=>(clearTimeout(
h),r())})}return l(this.#s(a,t),n,o,u)}#e(){const t=this.#t?Math.min(_,d*2**(this.#t-1)):M;return this.#t++,Math.random()*
t}#n(t,n){const o=this.route.next();return this.onAttempt({attempt:this.#o++,waitMs:n,error:t,url:o}),o}*#s(t,n){for(yield t;this.
route.untried.length;)yield this.#n(n,0)}}
