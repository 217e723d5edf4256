export * from "./cjs/react.js";
