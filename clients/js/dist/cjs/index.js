"use strict";
var __createBinding = (this && this.__createBinding) || (Object.create ? (function(o, m, k, k2) {
    if (k2 === undefined) k2 = k;
    var desc = Object.getOwnPropertyDescriptor(m, k);
    if (!desc || ("get" in desc ? !m.__esModule : desc.writable || desc.configurable)) {
      desc = { enumerable: true, get: function() { return m[k]; } };
    }
    Object.defineProperty(o, k2, desc);
}) : (function(o, m, k, k2) {
    if (k2 === undefined) k2 = k;
    o[k2] = m[k];
}));
var __exportStar = (this && this.__exportStar) || function(m, exports) {
    for (var p in m) if (p !== "default" && !Object.prototype.hasOwnProperty.call(exports, p)) __createBinding(exports, m, p);
};
Object.defineProperty(exports, "__esModule", { value: true });
exports.Viewer = exports.watchAbsence = void 0;
__exportStar(require("./palaver.js"), exports);
__exportStar(require("./palaver-media.js"), exports);
var palaver_absence_js_1 = require("./palaver-absence.js");
Object.defineProperty(exports, "watchAbsence", { enumerable: true, get: function () { return palaver_absence_js_1.watchAbsence; } });
var palaver_viewer_js_1 = require("./palaver-viewer.js");
Object.defineProperty(exports, "Viewer", { enumerable: true, get: function () { return palaver_viewer_js_1.Viewer; } });
