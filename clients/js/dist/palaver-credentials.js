import{RequestRefused as n}from"./palaver-errors.js";import{isInvitation as r,takePass as a}from"./palaver-pass.js";export function holderOf(i){
try{const t=i.split(".")[1]?.replace(/-/g,"+").replace(/_/g,"/")??"",{sub:e,video:s}=JSON.parse(atob(t));return JSON.stringify(
[e,s?.room])}catch{return i}}export class Credentials{isUnsent=!1;#n="";#t="";#e=new Map;#s={text:"",at:-1/0};#r=null;#i=1/0;begin(t){
this.#n=this.#t=t}async replace(t,e){if(e===this.#n)return;const s=this.#t;this.begin(e),this.isUnsent=!0,t.state==="joi\
ned"&&!await this.renew(t)&&this.#t===e&&(this.#t=s)}async token(t=0){const e=performance.now();if(this.isUnsent||e-this.#s.
at>=t){this.isUnsent=!1;const s=typeof this.#t=="function"?await this.#t():this.#t;r(s)&&!this.#e.has(s)&&this.#e.set(s,
a(s)),this.#s={text:(await this.#e.get(s))?.text??s,at:e}}return this.#s.text}release(){for(const t of this.#e.values())
t.then(({release:e})=>e())}keep(t){t&&typeof this.#t=="string"&&(this.#t=t)}async aged(t,e){e||typeof this.#t=="string"?
this.keep(e):await this.renew(t)}aging(t,e){const s=(e+Math.min(...t.map(o)))/2;return t!==this.#r&&([this.#r,this.#i]=[
t,s]),e<this.#i?!1:(this.#i=s,!0)}async renew(t){try{await t.call("refreshToken",{token:await this.token()})}catch(e){if(console.
warn("no new token or TURN credentials",e),e instanceof n&&e.retry==="never")return!1}return!0}}const o=({username:i})=>Number(
/^\d+(?=:)/.exec(i??"")?.[0]??1/0);
