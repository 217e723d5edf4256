export*from"./palaver.js";export*from"./palaver-media.js";export{watchAbsence}from"./palaver-absence.js";export{Viewer}from"./palaver-viewer.js";
