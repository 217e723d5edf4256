"use client";import{createElement as T,memo as P,useEffect as g,useLayoutEffect as D,useMemo as j,useRef as v,useState as E,useSyncExternalStore as B}from"react";
import{holderOf as A}from"./palaver-credentials.js";import{Devices as M}from"./palaver-devices.js";import"./palaver-element.js";
import{followChoice as R}from"./palaver-preview.js";import{INITIAL_VIEW as J,Visit as U}from"./palaver-visit.js";const V=({
wanted:e,tracks:o,options:r},t)=>({on:{microphone:e.has("microphone"),camera:e.has("camera")},tracks:{...o},options:r,problem:t});
export function useDevices(){const[e]=E(()=>new M),[o,r]=E(()=>V(e,null)),t=v([...e.wanted]);g(()=>{const s=()=>r(({problem:i})=>V(
e,i));for(const i of t.current)e.wanted.add(i);const n=[e.on("change",s),e.on("options",s),R(e),e.watch(),e.on("problem",
({error:i})=>r(V(e,i)))];return()=>{for(const i of n)i();t.current=[...e.wanted],e.close()}},[e]);const c=j(()=>{const s=n=>(r(
V(e,null)),e.open(n));return{devices:e,open:()=>s([...e.wanted]),toggle:async n=>e.wanted.has(n)?e.close([n]):s([n]),choose:(n,i)=>e.
choose(n,i)}},[e]);return{...o,...c}}export function useCall(e){const{url:o,room:r,token:t,devices:c}=e,s=v(e),[n,i]=E(null),
[x,w]=E(J);f(()=>{s.current=e});const h=typeof t=="string"?A(t):t&&"a function";g(()=>{if(!h)return;const u=()=>{const{token:y}=s.
current;return(typeof y=="function"?y():y)??""},a=new U({...s.current,url:o,room:r,token:typeof t=="string"?t:u},c),C=a.
on("view",w),S=setTimeout(()=>{a.join()});return i(a),()=>{clearTimeout(S),C(),a.leave(),i(null),w(J)}},[o,r,h,c]),g(()=>{
t&&typeof t=="string"&&n?.setToken(t)},[t,n]);const I=j(()=>({toggle:async u=>n?.toggle(u),leave:async()=>n?.leave(),say:async u=>n?.
chat.say(u),admit:async u=>n?.guests.admit(u),dismiss:u=>n?.guests.dismiss(u),choose:(u,a)=>n?.devices.choose(u,a)}),[n]);
return{...x,...I,client:n?.client??null,call:n?.call??null}}const f=globalThis.document?D:g;export const Tile=P(({who:e,
screen:o=!1,className:r,...t})=>{const c=v(null);return f(()=>{c.current&&(c.current.who=e)},[e,o]),T("palaver-tile",{...t,
ref:c,class:r,screen:o?"":void 0})}),Preview=({devices:e,auto:o=!1,className:r,...t})=>{const c=v(null),s=B(W,()=>!0,()=>!1);
return f(()=>{c.current&&(c.current.devices=e)},[e,s]),g(()=>{o&&c.current?.open()},[o,e,s]),s?T("palaver-preview",{...t,
ref:c,class:r}):null};const W=()=>()=>{};export const Conference=e=>{const{url:o,room:r,token:t=null,tokenUrl:c,name:s,microphone:n=!0,
camera:i=!0,chat:x=!0,preview:w,auto:h=!1,className:I,onJoined:u,onLeft:a,onProblem:C,onView:S,...y}=e,m=v(null),d=v(e),
k=JSON.stringify([o,r,typeof t=="string"?A(t):typeof t]);f(()=>{d.current=e}),f(()=>{const p=new AbortController,b=(l,N)=>m.
current?.addEventListener(l,O=>N(O.detail),{signal:p.signal});return b("joined",l=>d.current.onJoined?.(l)),b("left",l=>d.
current.onLeft?.(l)),b("problem",l=>d.current.onProblem?.(l)),b("view",l=>d.current.onView?.(l)),()=>p.abort()},[k]),f(()=>{
const p=()=>d.current.token();m.current&&(m.current.token=typeof t=="function"?p:t)},[k,typeof t=="function"||t]),f(()=>{
h&&(m.current?.setAttribute("auto",""),m.current?.join())},[k,h]);const L=p=>p?void 0:"off";return T("palaver-call",{...y,
key:k,ref:m,class:I,url:o,room:r,"token-url":c,name:s,microphone:L(n),camera:L(i),chat:L(x),preview:w===void 0?void 0:w?
"":"off"})};
