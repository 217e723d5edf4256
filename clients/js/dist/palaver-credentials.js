import{RequestRefused as n}from"./palaver-errors.js";import{isInvitation as r,takePass as a}from"./palaver-pass.js";import{
decodeJwtPart as o}from"./palaver-text.js";export function holderOf(i){const{sub:t,video:e}=o(i.split(".")[1]);return t?
JSON.stringify([t,e?.room]):i}export class Credentials{isUnsent=!1;#n="";#t="";#e=new Map;#s={text:"",at:-1/0};#r=null;#i=1/0;set(t){
this.#n=this.#t=t}async replace(t,e){if(e===this.#n)return;const s=this.#t;this.set(e),this.isUnsent=!0,t.state==="joine\
d"&&!await this.renew(t)&&this.#t===e&&(this.#t=s)}async token(t=0){const e=performance.now();if(this.isUnsent||e-this.#s.
at>=t){this.isUnsent=!1;const s=typeof this.#t=="function"?await this.#t():this.#t;r(s)&&!this.#e.has(s)&&this.#e.set(s,
a(s)),this.#s={text:(await this.#e.get(s))?.text??s,at:e}}return this.#s.text}release(){for(const t of this.#e.values())
t.then(({release:e})=>e())}store(t){t&&typeof this.#t=="string"&&(this.#t=t)}async handleExpiry(t,e){e||typeof this.#t==
"string"?this.store(e):await this.renew(t)}needsIceServers(t,e){const s=(e+Math.min(...t.map(h)))/2;return t!==this.#r&&
([this.#r,this.#i]=[t,s]),e<this.#i?!1:(this.#i=s,!0)}async renew(t){try{await t.call("refreshToken",{token:await this.token()})}catch(e){
if(console.warn("no new token or TURN credentials",e),e instanceof n&&e.retry==="never")return!1}return!0}}const h=({username:i})=>Number(
/^\d+(?=:)/.exec(i??"")?.[0]??1/0);
