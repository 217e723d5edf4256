import{onGesture as l}from"./palaver-playback.js";const S=100,i=8192,u=1e3,w=.02,M=8;let c;function h(){const t=new AudioContext;
return l(()=>{t.state!=="running"&&t.resume().catch(()=>{})}),t}export function watchLevel(t,n){try{return m(t,n)}catch(r){
return console.warn("this browser cannot measure the level of the microphone",r),()=>{}}}function m(t,n){c??=h();const r=c.
createMediaStreamSource(new MediaStream([t])),o=new AnalyserNode(c,{fftSize:i});r.connect(o);const e=new Float32Array(i),
a=()=>{clearInterval(d),r.disconnect()},d=setInterval(()=>{if(t.readyState==="ended")return a();o.getFloatTimeDomainData(
e),n(Math.min(1,Math.sqrt(e.reduce((f,s)=>f+s*s,0)/e.length)))},S);return a}export function detectSpeech(t){let n=-u;return r=>{
r<=w||performance.now()-n<u||(n=performance.now(),t(r))}}export function createMeter(t){let n,r;const o=e=>{const a=Math.
min(1,e*M);t.style.setProperty("--level",String(a)),t.setAttribute("aria-valuenow",String(Math.round(a*100)))};return e=>{
t.hidden=!e,e!==n&&(r?.(),[n,r]=[e,e&&watchLevel(e,o)],o(0))}}
