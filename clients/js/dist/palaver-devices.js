import{Emitter as m}from"./palaver-emitter.js";import{PalaverError as d}from"./palaver-errors.js";import{canChooseSpeaker as f,
chooseSpeaker as c}from"./palaver-playback.js";import{allowUpgrade as l,CAMERA_CONSTRAINTS as v}from"./palaver-simulcast.js";
import{store as g,load as u}from"./palaver-storage.js";export const DEVICES=["microphone","camera"],DEVICE_KINDS=[...DEVICES,
"speaker"];const k={microphone:"audioinput",camera:"videoinput",speaker:"audiooutput"},h="palaver.devices";export class Devices extends m{tracks={};chosen=w();options={
microphone:[],camera:[],speaker:[]};wanted=new Set(DEVICES);nameOf=(e,t)=>`${e} ${t}`;#s=Promise.resolve();#t={microphone:new Set,
camera:new Set};#e=()=>{this.list()};watch(){this.chosen.speaker&&c(this.chosen.speaker),globalThis.navigator?.mediaDevices?.
addEventListener?.("devicechange",this.#e);const e=this.on("change",this.#e);return this.#e(),()=>{navigator.mediaDevices?.
removeEventListener?.("devicechange",this.#e),e()}}async list(){const e=await globalThis.navigator?.mediaDevices?.enumerateDevices?.().
catch(()=>[])??[],t=o=>{const s=o!=="speaker"&&this.tracks[o]?.getSettings().deviceId||this.chosen[o];return e.filter(a=>a.
kind===k[o]&&a.deviceId).map(({deviceId:a,label:p},n)=>({id:a,label:p||this.nameOf(o,n+1),isChosen:s?a===s:n===0}))},i=f()?
t("speaker"):[];return this.options={microphone:t("microphone"),camera:t("camera"),speaker:i},this.emit("options",this.options),
this.options}choose(e,t){this.chosen[e]=t,g(h,JSON.stringify(this.chosen)),e==="speaker"?c(t):this.emit("chosen",{source:e}),
this.#e()}open(e){for(const t of e)this.wanted.add(t);return this.#s=this.#s.then(()=>this.#a(e.filter(t=>!this.tracks[t])))}adopt(e,t){
const{deviceId:i,groupId:o}=t.getSettings();return!i||!(o||this.options[e].some(({id:s})=>s===i))?!1:(this.tracks[e]&&this.#t[e].
add(this.tracks[e]),this.tracks[e]=t,this.chosen[e]=i,this.wanted.add(e),t.addEventListener("ended",()=>this.#o(e,t)),this.
emit("change",{}),!0)}close(e=DEVICES){for(const t of e){this.wanted.delete(t);for(const i of[this.tracks[t],...this.#t[t]])
i?.stop();this.#t[t].clear(),delete this.tracks[t]}this.emit("change",{})}async#a(e){if(e.length===0)return;const t=s=>this.#i(
s).then(()=>[],r=>s.map(a=>({source:a,error:r})));let i=await t(e);i.length>1&&(i=[...await t(["microphone"]),...await t(
["camera"])]);const o=i.map(({source:s})=>s);for(const s of o)this.wanted.delete(s);this.emit("change",{}),i[0]&&this.emit(
"problem",{error:i[0].error,missing:o})}async#i(e){const t=s=>{const r=a=>s[a]&&{deviceId:{exact:s[a]}};return mediaDevices().
getUserMedia({audio:e.includes("microphone")&&{...r("microphone")},video:e.includes("camera")&&{...r("camera"),...v}})},
i={...this.chosen},o=await t(i).catch(s=>s.name==="OverconstrainedError"?t({}):Promise.reject(s));if(e.some(s=>i[s]!==this.
chosen[s])){for(const s of o.getTracks())s.stop();return this.#i(e)}o.getVideoTracks().forEach(l);for(const s of o.getTracks()){
const r=s.kind==="audio"?"microphone":"camera";this.wanted.has(r)?this.tracks[r]=s:s.stop(),s.onended=()=>this.#o(r,s)}}#o(e,t){
this.tracks[e]===t&&(delete this.tracks[e],this.emit("change",{}),this.emit("lost",{source:e}))}}function w(){try{return{
...JSON.parse(u(h))}}catch{return{}}}export function mediaDevices(){if(navigator.mediaDevices)return navigator.mediaDevices;
throw new d("browsers give a camera only to pages from https:// or localhost","unsupported")}
