export * from "./cjs/palaver-element.js";
