import{Emitter as p}from"./palaver-emitter.js";import{PalaverError as d}from"./palaver-errors.js";import{canChooseSpeaker as l,
chooseSpeaker as c}from"./palaver-playback.js";import{allowUpgrade as u,CAMERA_CONSTRAINTS as f}from"./palaver-simulcast.js";
import{store as v,load as g}from"./palaver-storage.js";export const DEVICES=["microphone","camera"],DEVICE_KINDS=[...DEVICES,
"speaker"];const k={microphone:"audioinput",camera:"videoinput",speaker:"audiooutput"},h="palaver.devices";export class Devices extends p{tracks={};chosen=w();options={
microphone:[],camera:[],speaker:[]};wanted=new Set(DEVICES);nameOf=(t,e)=>`${t} ${e}`;#t=Promise.resolve();#e=()=>{this.
list()};watch(){this.chosen.speaker&&c(this.chosen.speaker),globalThis.navigator?.mediaDevices?.addEventListener?.("devi\
cechange",this.#e);const t=this.on("change",this.#e);return this.#e(),()=>{navigator.mediaDevices?.removeEventListener?.(
"devicechange",this.#e),t()}}async list(){const t=await globalThis.navigator?.mediaDevices?.enumerateDevices?.().catch(()=>[])??
[],e=s=>{const i=s!=="speaker"&&this.tracks[s]?.getSettings().deviceId||this.chosen[s];return t.filter(r=>r.kind===k[s]&&
r.deviceId).map(({deviceId:r,label:m},n)=>({id:r,label:m||this.nameOf(s,n+1),isChosen:i?r===i:n===0}))},o=l()?e("speaker"):
[];return this.options={microphone:e("microphone"),camera:e("camera"),speaker:o},this.emit("options",this.options),this.
options}choose(t,e){this.chosen[t]=e,v(h,JSON.stringify(this.chosen)),t==="speaker"?c(e):this.emit("chosen",{source:t}),
this.#e()}open(t){for(const e of t)this.wanted.add(e);return this.#t=this.#t.then(()=>this.#s(t.filter(e=>!this.tracks[e])))}close(t=DEVICES){
for(const e of t)this.wanted.delete(e),this.tracks[e]?.stop(),delete this.tracks[e];this.emit("change",{})}async#s(t){if(t.
length===0)return;const e=i=>this.#i(i).then(()=>[],a=>i.map(r=>({source:r,error:a})));let o=await e(t);o.length>1&&(o=[
...await e(["microphone"]),...await e(["camera"])]);const s=o.map(({source:i})=>i);for(const i of s)this.wanted.delete(i);
this.emit("change",{}),o[0]&&this.emit("problem",{error:o[0].error,missing:s})}async#i(t){const e=s=>{const i=a=>s[a]&&{
deviceId:{exact:s[a]}};return mediaDevices().getUserMedia({audio:t.includes("microphone")&&{...i("microphone")},video:t.
includes("camera")&&{...i("camera"),...f}})},o=await e(this.chosen).catch(s=>s.name==="OverconstrainedError"?e({}):Promise.
reject(s));o.getVideoTracks().forEach(u);for(const s of o.getTracks()){const i=s.kind==="audio"?"microphone":"camera";this.
wanted.has(i)?this.tracks[i]=s:s.stop(),s.onended=()=>this.#o(i,s)}}#o(t,e){this.tracks[t]===e&&(delete this.tracks[t],this.
emit("change",{}),this.emit("lost",{source:t}))}}function w(){try{return{...JSON.parse(g(h))}}catch{return{}}}export function mediaDevices(){
if(navigator.mediaDevices)return navigator.mediaDevices;throw new d("browsers give a camera only to pages from https:// \
or localhost","unsupported")}
