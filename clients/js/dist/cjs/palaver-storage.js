"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.load = load;
exports.store = store;
function load(key, area = "localStorage") {
    try {
        return (globalThis.document && globalThis[area].getItem(key)) ?? "";
    }
    catch {
        return "";
    }
}
function store(key, value, area = "localStorage") {
    try {
        if (value)
            globalThis[area].setItem(key, value);
        else
            globalThis[area].removeItem(key);
        return true;
    }
    catch {
        return false;
    }
}
