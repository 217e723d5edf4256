import{PalaverError as w}from"./palaver-errors.js";import{decodeJwtPart as b,toJson as $,toWellFormed as E}from"./palaver-text.js";
export const LEEWAY_SECONDS=60;export class BadSignature extends w{constructor(t){super(t,"token_invalid")}}export class AdminError extends w{status;constructor(t,e,s){
super(`${s} (${e})`,e),this.status=t}}export class AdminUnreachable extends AdminError{cause;constructor(t,e){const{message:s,
code:r}=Object(e?.cause??e);super(0,"unreachable",`no node answers at ${t}: ${s||r}`),this.cause=e}}const S=["iss","sub",
"aud","exp","nbf","iat","jti","name","attributes","role","call","chaos","diag","orig_iat","orig_exp","sha256","room","me\
tadata","kind","roomConfig"],g=new Map(["roomJoin","roomAdmin","roomList","canPublish","canSubscribe","canPublishSources",
"canPublishData","hidden","canUpdateOwnMetadata","recorder","roomCreate","agent"].flatMap(n=>[[n,n],[n.replace(/[A-Z]/g,
t=>`_${t.toLowerCase()}`),n]]));export async function makeToken(n,t,e,s="",{seconds:r=3600,video:a={},...c}={}){if(!t||!e)
throw new w("a token needs a secret and an identity","invalid_params");const o=Math.floor(Date.now()/1e3),h={roomJoin:!0,
...s&&{room:s}},p={};for(const[i,d]of Object.entries(a))h[g.get(i)??i]=d;for(const[i,d]of Object.entries(c))(g.has(i)?h:
p)[g.get(i)??i]=d;for(const i of Object.keys({...p,...h})){const d=S.includes(i)||g.has(i)?void 0:P(i,[...g.keys(),...S]);
if(d)throw new w(`there is no claim ${i}; did you mean ${d}?`,"invalid_params")}const l={iss:n,sub:e,iat:o,exp:o+r,...p,
video:h},m=[{alg:"HS256",typ:"JWT"},l].map(i=>v(f($(i)))).join(".");return`${m}.${await x(m,T(t)[0])}`}export async function readToken(n,t){
const e=(n??"").trim().replace(/^Bearer /,"").split("."),[s,r,a=""]=e,[c,o]=[b(s),b(r)],h=typeof o.iss=="string"&&Object.
hasOwn(t,o.iss)?t[o.iss]:void 0,[p,l]=[o.exp,o.nbf||0];if(e.length!==3||!h||!c.alg||typeof p!="number"||typeof l!="numbe\
r")throw new BadSignature("this is no token of a known key");const m=await Promise.all(T(h).map(d=>x(`${s}.${r}`,d)));if(c.
alg!=="HS256"||!m.some(d=>O(a,d)))throw new BadSignature("the signature is another key's");const i=Date.now()/1e3;if(i<l-
LEEWAY_SECONDS||i>p+LEEWAY_SECONDS)throw new BadSignature("the token has expired, or does not hold yet: see that both cl\
ocks are right");return o}export async function readQuestion(...n){return k(...n)}export async function readWebhook(...n){
return k(...n)}async function k(...[n,t,e]){const s=await readToken(t,e),r=typeof n=="string"?f(n):new Uint8Array(n),a=btoa(
String.fromCharCode(...new Uint8Array(await crypto.subtle.digest("SHA-256",r))));if(!O(String(s.sha256),a))throw new BadSignature(
"the body is not the one that was signed");return JSON.parse(new TextDecoder().decode(r))}export class Admin{#t;#n;#s;constructor(t,e,{
timeoutMs:s=1e4}={}){this.#t=t.replace(/(\/v1)?\/*$/,""),this.#n=A(e),this.#s=s}async call(t,e,s,r={}){const a=new URLSearchParams(
Object.entries(r).map(([l,m])=>[l,String(m)])).toString(),c=`${this.#t}/v1/${e.replace(/^\/?(v1\/)?/,"")}${a&&`?${a}`}`,
o={method:t,headers:{Authorization:`Bearer ${this.#n}`,"Content-Type":"application/json"},body:s?$(s):null,signal:AbortSignal.
timeout(this.#s)},[h,p]=await fetch(c,o).then(async l=>[l,await l.text()]).catch(l=>Promise.reject(new AdminUnreachable(
this.#t,l)));try{if(h.ok)return JSON.parse(p)}catch{}throw C(this.#t,h.status,p)}rooms(){return this.#e("rooms","rooms",
{cluster:"true"})}async participants(t){return this.#e(`${u(t)}/participants`,"participants")}async kick(t,e){return this.
call("POST",`${u(t)}/kick`,e)}async bans(){return this.#e("bans","bans")}async ban(t,e={}){return this.call("POST","bans",
{identity:t,...e})}async unban(t,e=""){const s=(await this.bans()).filter(r=>r.identity===t&&(r.room??"")===e);for(const{
id:r}of s)await this.call("DELETE",`bans/${encodeURIComponent(r)}`);return s.length}async mute(t,e){return this.call("PO\
ST",`${u(t)}/mute`,{target:e})}async unmute(t,e){return this.call("POST",`${u(t)}/unmute`,{target:e})}async lock(t,e={}){
return this.call("POST",`${u(t)}/lock`,e)}async unlock(t){return this.call("POST",`${u(t)}/unlock`,{})}async invite(t,e={}){
return this.call("POST",`${u(t)}/invitations`,e)}async invitations(t){return(await this.call("GET",`${u(t)}/invitations`)).
invitations}async revoke(t,e){return this.call("DELETE",`${u(t)}/invitations/${encodeURIComponent(e)}`)}async prepare(t,e={}){
return this.call("POST","rooms",{...e,id:t})}async update(t,e){return this.call("PATCH",u(t),e)}async close(t){return this.
call("DELETE",u(t))}async#e(t,e,s={}){const r=[];for(;;){const a=await this.call("GET",t,null,s);if(r.push(...a[e]),!a.cursor)
return r;s={...s,cursor:a.cursor}}}}function u(n){if(n==="."||n==="..")throw new w(`no URL can name the room ${n}`,"inva\
lid_params");return`rooms/${encodeURIComponent(E(n))}`}function C(n,t,e){try{const{data:s,message:r}=JSON.parse(e).error;
return new AdminError(t,s.reason,r)}catch{return new AdminError(t,"http",`${n} answers with HTTP ${t}: is this the side \
port of a node with http.admin_token?`)}}function P(n,t){return t.map(s=>[2*y(s,n)/(s.length+n.length),s]).filter(([s])=>s>=
.8).sort(([s,r],[a,c])=>a-s||(r<c?1:-1))[0]?.[1]}function y(n,t){let[e,s,r]=[0,0,0];for(let a=0;a<n.length;a++)for(let c=0;c<
t.length;c++){let o=0;for(;a+o<n.length&&n[a+o]===t[c+o];)o++;o>e&&([e,s,r]=[o,a,c])}return e&&e+y(n.slice(0,s),t.slice(
0,r))+y(n.slice(s+e),t.slice(r+e))}const f=n=>new TextEncoder().encode(n);function A(n){const[t,,e]=/^(["'])(.*)\1$/s.exec(
n.trim())??[n.trim()];return e?.includes(t[0])===!1?e.trim():t}function T(n){const t=A(n),e=!t||f(t).length<32&&f(n).length>=
32;return t===n||e?[n]:[t,n]}async function x(n,t){const e={name:"HMAC",hash:"SHA-256"},s=await crypto.subtle.importKey(
"raw",f(t),e,!1,["sign"]);return v(new Uint8Array(await crypto.subtle.sign("HMAC",s,f(n))))}function O(n,t){let e=n.length^
t.length;for(let s=0;s<t.length;s++)e|=n.charCodeAt(s)^t.charCodeAt(s);return e===0}function v(n){const t=Array.from(n,e=>String.
fromCharCode(e)).join("");return btoa(t).replace(/\+/g,"-").replace(/\//g,"_").replace(/=+$/,"")}
