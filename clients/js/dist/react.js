"use client";import{createElement as T,memo as D,useEffect as h,useLayoutEffect as W,useMemo as j,useRef as v,useState as E,useSyncExternalStore as B}from"react";
import{holderOf as A}from"./palaver-credentials.js";import{Devices as M}from"./palaver-devices.js";import"./palaver-element.js";
import{reopenWhenChosen as R}from"./palaver-preview.js";import{INITIAL_VIEW as J,CallController as U}from"./palaver-call-controller.js";
const x=({wanted:e,tracks:r,options:c},n)=>({on:{microphone:e.has("microphone"),camera:e.has("camera")},tracks:{...r},options:c,
problem:n});export function useDevices(){const[e]=E(()=>new M),[r,c]=E(()=>x(e,null)),n=v([...e.wanted]);h(()=>{const o=()=>c(
({problem:s})=>x(e,s));for(const s of n.current)e.wanted.add(s);const t=[e.on("change",o),e.on("options",o),R(e),e.watch(),
e.on("problem",({error:s})=>c(x(e,s)))];return()=>{for(const s of t)s();n.current=[...e.wanted],e.close()}},[e]);const l=j(
()=>{const o=t=>(c(x(e,null)),e.open(t));return{devices:e,open:()=>o([...e.wanted]),toggle:async t=>e.wanted.has(t)?e.close(
[t]):o([t]),choose:(t,s)=>e.choose(t,s)}},[e]);return{...r,...l}}export function useCall(e){const{url:r,room:c,token:n,devices:l}=e,
o=v(e),[t,s]=E(null),[I,g]=E(J);f(()=>{o.current=e});const w=typeof n=="string"?A(n):n&&"a function";h(()=>{if(!w)return;
const i=()=>{const{token:k}=o.current;return(typeof k=="function"?k():k)??""},a=new U({...o.current,url:r,room:c,token:typeof n==
"string"?n:i},l),V=a.on("view",g),S=setTimeout(()=>{a.join()});return s(a),()=>{clearTimeout(S),V(),a.leave(),s(null),g(
J)}},[r,c,w,l]),h(()=>{n&&typeof n=="string"&&t?.setToken(n)},[n,t]);const y=j(()=>({toggle:async i=>t?.toggle(i),leave:async()=>t?.
leave(),say:async i=>t?.chat.say(i),admit:async i=>t?.guests.admit(i),dismiss:i=>t?.guests.dismiss(i),choose:(i,a)=>t?.devices.
choose(i,a)}),[t]);return{...I,...y,client:t?.client??null,call:t?.call??null}}const f=globalThis.document?W:h;export const Tile=D(
({who:e,screen:r=!1,className:c,hidden:n,...l})=>{const o=v(null);return f(()=>{o.current&&(o.current.who=e)},[e,r]),T("\
palaver-tile",{...l,ref:o,class:c,...{screen:r?"":void 0,hidden:n||void 0}})}),Preview=({devices:e,auto:r=!1,className:c,
...n})=>{const l=v(null),o=B(_,()=>!0,()=>!1);return f(()=>{l.current&&(l.current.devices=e)},[e,o]),h(()=>{r&&l.current?.
open()},[r,e,o]),o?T("palaver-preview",{...n,ref:l,class:c}):null};const _=()=>()=>{};export const Conference=e=>{const{
url:r,room:c,token:n=null,tokenUrl:l,name:o,microphone:t=!0,camera:s=!0,chat:I=!0,videos:g,preview:w,auto:y=!1,className:i,
onJoined:a,onLeft:V,onProblem:S,onView:k,...N}=e,d=v(null),m=v(e),b=JSON.stringify([r,c,typeof n=="string"?A(n):typeof n]);
f(()=>{m.current=e}),f(()=>{const p=new AbortController,C=(u,O)=>d.current?.addEventListener(u,P=>O(P.detail),{signal:p.
signal});return C("joined",u=>m.current.onJoined?.(u)),C("left",u=>m.current.onLeft?.(u)),C("problem",u=>m.current.onProblem?.(
u)),C("view",u=>m.current.onView?.(u)),()=>p.abort()},[b]),f(()=>{const p=()=>m.current.token();d.current&&(d.current.token=
typeof n=="function"?p:n)},[b,typeof n=="function"||n]),f(()=>{y&&(d.current?.setAttribute("auto",""),d.current?.join())},
[b,y]);const L=p=>p?void 0:"off";return T("palaver-call",{...N,key:b,ref:d,class:i,url:r,room:c,"token-url":l,name:o,microphone:L(
t),camera:L(s),chat:L(I),videos:g,preview:w===void 0?void 0:w?"":"off"})};
