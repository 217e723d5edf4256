"use client";import{createElement as L,memo as A,useEffect as g,useLayoutEffect as B,useMemo as j,useRef as v,useState as x,useSyncExternalStore as I}from"react";
import{holderOf as D}from"./palaver-credentials.js";import{Devices as M}from"./palaver-devices.js";import"./palaver-element.js";
import{followChoice as R}from"./palaver-preview.js";import{NOBODY as J,Visit as U}from"./palaver-visit.js";const T=({wanted:e,
tracks:o,options:r},n)=>({on:{microphone:e.has("microphone"),camera:e.has("camera")},tracks:{...o},options:r,problem:n});
export function useDevices(){const[e]=x(()=>new M),[o,r]=x(()=>T(e,null)),n=v([...e.wanted]);g(()=>{const c=()=>r(({problem:i})=>T(
e,i));for(const i of n.current)e.wanted.add(i);const t=[e.on("change",c),e.on("options",c),R(e),e.watch(),e.on("problem",
({error:i})=>r(T(e,i)))];return()=>{for(const i of t)i();n.current=[...e.wanted],e.close()}},[e]);const s=j(()=>{const c=t=>(r(
T(e,null)),e.open(t));return{devices:e,open:()=>c([...e.wanted]),toggle:async t=>e.wanted.has(t)?e.close([t]):c([t]),choose:(t,i)=>e.
choose(t,i)}},[e]);return{...o,...s}}export function useCall(e){const{url:o,room:r,token:n,devices:s}=e,c=v(e),[t,i]=x(null),
[V,w]=x(J);f(()=>{c.current=e});const h=typeof n=="string"?D(n):n&&"a function";g(()=>{if(!h)return;const u=()=>{const{token:y}=c.
current;return(typeof y=="function"?y():y)??""},a=new U({...c.current,url:o,room:r,token:typeof n=="string"?n:u},s),O=a.
on("view",w),S=setTimeout(()=>{a.join()});return i(a),()=>{clearTimeout(S),O(),a.leave(),i(null),w(J)}},[o,r,h,s]),g(()=>{
n&&typeof n=="string"&&t?.setToken(n)},[n,t]);const C=j(()=>({toggle:async u=>t?.toggle(u),leave:async()=>t?.leave(),say:async u=>t?.
chat.say(u),admit:async u=>t?.guests.admit(u),dismiss:u=>t?.guests.dismiss(u),choose:(u,a)=>t?.devices.choose(u,a)}),[t]);
return{...V,...C,client:t?.client??null,call:t?.call??null}}const f=globalThis.document?B:g;export const Tile=A(({who:e,
screen:o=!1,className:r,...n})=>{const s=v(null);return f(()=>{s.current&&(s.current.who=e)},[e,o]),L("palaver-tile",{...n,
ref:s,class:r,screen:o?"":void 0})}),Preview=({devices:e,auto:o=!1,className:r,...n})=>{const s=v(null),c=I(Y,()=>!0,()=>!1);
return f(()=>{s.current&&(s.current.devices=e)},[e,c]),g(()=>{o&&s.current?.open()},[o,e,c]),c?L("palaver-preview",{...n,
ref:s,class:r}):null};const Y=()=>()=>{};export const Conference=e=>{const{url:o,room:r,token:n=null,tokenUrl:s,name:c,microphone:t=!0,
camera:i=!0,chat:V=!0,preview:w,auto:h=!1,className:C,onJoined:u,onLeft:a,onProblem:O,onView:S,...y}=e,m=v(null),d=v(e),
k=JSON.stringify([o,r,typeof n=="string"?D(n):typeof n]);f(()=>{d.current=e}),f(()=>{const p=new AbortController,b=(l,N)=>m.
current?.addEventListener(l,P=>N(P.detail),{signal:p.signal});return b("joined",l=>d.current.onJoined?.(l)),b("left",l=>d.
current.onLeft?.(l)),b("problem",l=>d.current.onProblem?.(l)),b("view",l=>d.current.onView?.(l)),()=>p.abort()},[k]),f(()=>{
const p=()=>d.current.token();m.current&&(m.current.token=typeof n=="function"?p:n)},[k,typeof n=="function"||n]),f(()=>{
h&&(m.current?.setAttribute("auto",""),m.current?.join())},[k,h]);const E=p=>p?void 0:"off";return L("palaver-call",{...y,
key:k,ref:m,class:C,url:o,room:r,"token-url":s,name:c,microphone:E(t),camera:E(i),chat:E(V),preview:w===void 0?void 0:w?
"":"off"})};
