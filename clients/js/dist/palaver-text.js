export const toWellFormed=e=>e.replace(/\p{Surrogate}/gu,"\uFFFD"),toJson=e=>JSON.stringify(e).replace(/\\(?:ud[89a-f]..|.)/g,
t=>t.length>2?"\uFFFD":t);export function decodeJwtPart(e=""){try{const t=Uint8Array.from(atob(e.replace(/-/g,"+").replace(
/_/g,"/")),r=>r.charCodeAt(0));return Object(JSON.parse(new TextDecoder().decode(t)))}catch{return{}}}
