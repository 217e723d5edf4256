import{Emitter as p}from"./palaver-emitter.js";import{PalaverError as d}from"./palaver-errors.js";import{canChooseSpeaker as l,
chooseSpeaker as c}from"./palaver-playback.js";import{allowUpgrade as f,CAMERA_CONSTRAINTS as u}from"./palaver-simulcast.js";
import{store as v,load as g}from"./palaver-storage.js";export const DEVICES=["microphone","camera"],DEVICE_KINDS=[...DEVICES,
"speaker"];const k={microphone:"audioinput",camera:"videoinput",speaker:"audiooutput"},h="palaver.devices";export class Devices extends p{tracks={};chosen=w();options={
microphone:[],camera:[],speaker:[]};wanted=new Set(DEVICES);nameOf=(e,s)=>`${e} ${s}`;#t=Promise.resolve();#e=()=>{this.
list()};watch(){this.chosen.speaker&&c(this.chosen.speaker),globalThis.navigator?.mediaDevices?.addEventListener?.("devi\
cechange",this.#e);const e=this.on("change",this.#e);return this.#e(),()=>{navigator.mediaDevices?.removeEventListener?.(
"devicechange",this.#e),e()}}async list(){const e=await globalThis.navigator?.mediaDevices?.enumerateDevices?.().catch(()=>[])??
[],s=o=>{const t=o!=="speaker"&&this.tracks[o]?.getSettings().deviceId||this.chosen[o];return e.filter(r=>r.kind===k[o]&&
r.deviceId).map(({deviceId:r,label:m},n)=>({id:r,label:m||this.nameOf(o,n+1),isChosen:t?r===t:n===0}))},i=l()?s("speaker"):
[];return this.options={microphone:s("microphone"),camera:s("camera"),speaker:i},this.emit("options",this.options),this.
options}choose(e,s){this.chosen[e]=s,v(h,JSON.stringify(this.chosen)),e==="speaker"?c(s):this.emit("chosen",{source:e}),
this.#e()}open(e){for(const s of e)this.wanted.add(s);return this.#t=this.#t.then(()=>this.#o(e.filter(s=>!this.tracks[s])))}close(e=DEVICES){
for(const s of e)this.wanted.delete(s),this.tracks[s]?.stop(),delete this.tracks[s];this.emit("change",{})}async#o(e){if(e.
length===0)return;const s=t=>this.#s(t).then(()=>[],a=>t.map(r=>({source:r,error:a})));let i=await s(e);i.length>1&&(i=[
...await s(["microphone"]),...await s(["camera"])]);const o=i.map(({source:t})=>t);for(const t of o)this.wanted.delete(t);
this.emit("change",{}),i[0]&&this.emit("problem",{error:i[0].error,missing:o})}async#s(e){const s=t=>{const a=r=>t[r]&&{
deviceId:{exact:t[r]}};return mediaDevices().getUserMedia({audio:e.includes("microphone")&&{...a("microphone")},video:e.
includes("camera")&&{...a("camera"),...u}})},i={...this.chosen},o=await s(i).catch(t=>t.name==="OverconstrainedError"?s(
{}):Promise.reject(t));if(e.some(t=>i[t]!==this.chosen[t])){for(const t of o.getTracks())t.stop();return this.#s(e)}o.getVideoTracks().
forEach(f);for(const t of o.getTracks()){const a=t.kind==="audio"?"microphone":"camera";this.wanted.has(a)?this.tracks[a]=
t:t.stop(),t.onended=()=>this.#i(a,t)}}#i(e,s){this.tracks[e]===s&&(delete this.tracks[e],this.emit("change",{}),this.emit(
"lost",{source:e}))}}function w(){try{return{...JSON.parse(g(h))}}catch{return{}}}export function mediaDevices(){if(navigator.
mediaDevices)return navigator.mediaDevices;throw new d("browsers give a camera only to pages from https:// or localhost",
"unsupported")}
