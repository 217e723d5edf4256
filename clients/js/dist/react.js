"use client";import{createElement as T,memo as P,useEffect as g,useLayoutEffect as D,useMemo as j,useRef as v,useState as C,useSyncExternalStore as W}from"react";
import{holderOf as A}from"./palaver-credentials.js";import{Devices as B}from"./palaver-devices.js";import"./palaver-element.js";
import{reopenWhenChosen as M}from"./palaver-preview.js";import{INITIAL_VIEW as J,CallController as R}from"./palaver-call-controller.js";
const E=({wanted:e,tracks:o,options:r},n)=>({on:{microphone:e.has("microphone"),camera:e.has("camera")},tracks:{...o},options:r,
problem:n});export function useDevices(){const[e]=C(()=>new B),[o,r]=C(()=>E(e,null)),n=v([...e.wanted]);g(()=>{const s=()=>r(
({problem:l})=>E(e,l));for(const l of n.current)e.wanted.add(l);const t=[e.on("change",s),e.on("options",s),M(e),e.watch(),
e.on("problem",({error:l})=>r(E(e,l)))];return()=>{for(const l of t)l();n.current=[...e.wanted],e.close()}},[e]);const c=j(
()=>{const s=t=>(r(E(e,null)),e.open(t));return{devices:e,open:()=>s([...e.wanted]),toggle:async t=>e.wanted.has(t)?e.close(
[t]):s([t]),choose:(t,l)=>e.choose(t,l)}},[e]);return{...o,...c}}export function useCall(e){const{url:o,room:r,token:n,devices:c}=e,
s=v(e),[t,l]=C(null),[x,w]=C(J);f(()=>{s.current=e});const h=typeof n=="string"?A(n):n&&"a function";g(()=>{if(!h)return;
const i=()=>{const{token:y}=s.current;return(typeof y=="function"?y():y)??""},a=new R({...s.current,url:o,room:r,token:typeof n==
"string"?n:i},c),V=a.on("view",w),S=setTimeout(()=>{a.join()});return l(a),()=>{clearTimeout(S),V(),a.leave(),l(null),w(
J)}},[o,r,h,c]),g(()=>{n&&typeof n=="string"&&t?.setToken(n)},[n,t]);const I=j(()=>({toggle:async i=>t?.toggle(i),leave:async()=>t?.
leave(),say:async i=>t?.chat.say(i),admit:async i=>t?.guests.admit(i),dismiss:i=>t?.guests.dismiss(i),choose:(i,a)=>t?.devices.
choose(i,a)}),[t]);return{...x,...I,client:t?.client??null,call:t?.call??null}}const f=globalThis.document?D:g;export const Tile=P(
({who:e,screen:o=!1,className:r,...n})=>{const c=v(null);return f(()=>{c.current&&(c.current.who=e)},[e,o]),T("palaver-t\
ile",{...n,ref:c,class:r,screen:o?"":void 0})}),Preview=({devices:e,auto:o=!1,className:r,...n})=>{const c=v(null),s=W(U,
()=>!0,()=>!1);return f(()=>{c.current&&(c.current.devices=e)},[e,s]),g(()=>{o&&c.current?.open()},[o,e,s]),s?T("palaver\
-preview",{...n,ref:c,class:r}):null};const U=()=>()=>{};export const Conference=e=>{const{url:o,room:r,token:n=null,tokenUrl:c,
name:s,microphone:t=!0,camera:l=!0,chat:x=!0,preview:w,auto:h=!1,className:I,onJoined:i,onLeft:a,onProblem:V,onView:S,...y}=e,
m=v(null),d=v(e),k=JSON.stringify([o,r,typeof n=="string"?A(n):typeof n]);f(()=>{d.current=e}),f(()=>{const p=new AbortController,
b=(u,N)=>m.current?.addEventListener(u,O=>N(O.detail),{signal:p.signal});return b("joined",u=>d.current.onJoined?.(u)),b(
"left",u=>d.current.onLeft?.(u)),b("problem",u=>d.current.onProblem?.(u)),b("view",u=>d.current.onView?.(u)),()=>p.abort()},
[k]),f(()=>{const p=()=>d.current.token();m.current&&(m.current.token=typeof n=="function"?p:n)},[k,typeof n=="function"||
n]),f(()=>{h&&(m.current?.setAttribute("auto",""),m.current?.join())},[k,h]);const L=p=>p?void 0:"off";return T("palaver\
-call",{...y,key:k,ref:m,class:I,url:o,room:r,"token-url":c,name:s,microphone:L(t),camera:L(l),chat:L(x),preview:w===void 0?
void 0:w?"":"off"})};
