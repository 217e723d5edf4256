const m=[.03,300],y=[.1,800];function h(o,c){const s=([n,r])=>o>n||(c??0)>r;return s(y)?"bad":s(m)?"weak":"good"}const b=()=>({
packets:0,lost:0,bytes:0,rttMs:null});export class StatsMeter{#t=new Map;#e=performance.now();read(c,s){const[n,r]=[b(),
new Map];for(const e of s.values())r.set(e,b());for(const e of c)R(e,s,n,r);const i=Math.max(.001,(performance.now()-this.#e)/
1e3),p=(e,a)=>{const k=this.#t.get(e)??a,u=M=>Math.max(0,a[M]-k[M]),f=u("packets")+u("lost"),l=f>0?u("lost")/f:0;return{
rttMs:a.rttMs,loss:l,bitrate:Math.round(8*u("bytes")/i),quality:h(l,a.rttMs)}},t={you:p("",n),peers:new Map([...r].map(([
e,a])=>[e,p(e,a)]))};return this.#t=new Map([["",n],...r]),this.#e=performance.now(),t}}function R(o,c,s,n){const r=[...o.
values()],i=r.find(({type:t,state:e,nominated:a})=>t==="candidate-pair"&&e==="succeeded"&&a),p=i?.currentRoundTripTime===
void 0?null:Math.round(1e3*i.currentRoundTripTime);p!==null&&(s.rttMs=Math.max(s.rttMs??0,p));for(const t of r){const e=n.
get(c.get(t.trackIdentifier)??"");t.type==="inbound-rtp"&&e?(d(e,t.packetsReceived,t.packetsLost,t.bytesReceived),e.rttMs=
p):t.type==="outbound-rtp"?d(s,t.packetsSent,0,t.bytesSent):t.type==="remote-inbound-rtp"&&d(s,-(t.packetsLost??0),t.packetsLost,
0)}}function d(o,c=0,s=0,n=0){o.packets+=c,o.lost+=s,o.bytes+=n}
