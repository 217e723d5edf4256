import{playThroughSpeaker as u}from"./palaver-playback.js";export class EarlyAudio{#e;#t;constructor(s){this.#e=s;for(const i of[
"play","pause","volumechange","loadedmetadata"])s.addEventListener(i,()=>this.update())}update(){const{srcObject:s,readyState:i,
paused:r,muted:o,volume:c,isConnected:d}=this.#e,a=s,t=i===HTMLMediaElement.HAVE_NOTHING&&(this.#t||a?.getVideoTracks().
length)&&d&&!r&&!o&&a?.getAudioTracks()||[],n=this.#t?.tracks??[];if(t.length!==n.length||t.some(e=>!n.includes(e))){if(this.
end(),t.length===0)return;const e=Object.assign(new Audio,{srcObject:new MediaStream(t)});this.#t={audio:e,tracks:t,unregisterSpeaker:u(
e)},e.play().catch(()=>{})}this.#t&&(this.#t.audio.volume=c)}end(){this.#t&&(this.#t.unregisterSpeaker(),this.#t.audio.srcObject=
null,this.#t=void 0)}}
