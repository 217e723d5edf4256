import{RequestRefused as h}from"./palaver-errors.js";import{openFirst as m}from"./palaver-happy-eyeballs.js";const l=100,
M=500,d=1e4,_=900,f=3e3,p=1e4,R=["timeout","unreachable","unavailable","node_draining","shutdown","room_not_open"];export function joinRetryMs({
reason:e,status:t,data:n}){return e==="room_locked"?n?.mode==="knock"?_:null:!R.includes(e)||t?null:Math.min(Math.max(n?.
afterMs??0,f*(1-Math.random()/2)),p)}export class Reconnector{route;onAttempt;wake=()=>{};#o=0;#t=0;constructor(t,n,o){this.
route=n,this.onAttempt=o,n.lost(t)}async open(t,n,o){const s=!this.route.untried.length,i=s?this.#e():0,u=this.#n(t,i);if(s){
const a=t instanceof h?t.data.afterMs??0:0;await new Promise(r=>{const c=setTimeout(r,i+a);this.wake=()=>(clearTimeout(c),
r())})}return m(this.#s(u,t),n,o)}#e(){const t=this.#t?Math.min(d,M*2**(this.#t-1)):l;return this.#t++,Math.random()*t}#n(t,n){
const o=this.route.next();return this.onAttempt({attempt:this.#o++,waitMs:n,error:t,url:o}),o}*#s(t,n){for(yield t;this.
route.untried.length;)yield this.#n(n,0)}}
