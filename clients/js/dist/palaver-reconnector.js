import{RequestRefused as u}from"./palaver-errors.js";import{openFirst as l}from"./palaver-happy-eyeballs.js";const m=100,
M=500,f=1e4,_=900,d=3e3,p=1e4,R=["timeout","unreachable","unavailable","node_draining","shutdown","room_not_open"];export function joinRetryMs({
reason:e,status:t,data:n}){return e==="room_locked"?n?.mode==="knock"?_:null:!R.includes(e)||t?null:Math.min(Math.max(n?.
afterMs??0,d*(1-Math.random()/2)),p)}export class Reconnector{route;onAttempt;wake=()=>{};#o=0;#t=0;constructor(t,n,o){this.
route=n,this.onAttempt=o,n.lost(t)}async open(t,n,o){const s=!this.route.left.length,i=s?this.#e():0,a=this.#n(t,i);if(s){
const c=t instanceof u?t.data.afterMs??0:0;await new Promise(r=>{const h=setTimeout(r,i+c);this.wake=()=>(clearTimeout(h),
r())})}return l(this.#s(a,t),n,o)}#e(){const t=this.#t?Math.min(f,M*2**(this.#t-1)):m;return this.#t++,Math.random()*t}#n(t,n){
const o=this.route.next();return this.onAttempt({attempt:this.#o++,waitMs:n,error:t,url:o}),o}*#s(t,n){for(yield t;this.
route.left.length;)yield this.#n(n,0)}}
