export*from"./palaver.js";export*from"./palaver-media.js";export{Viewer}from"./palaver-viewer.js";
