/**
 * Build script of the package and the pages.
 *
 *     node build.js         compile src/ to dist/, which npm packs
 *     node build.js served  write all files that nodes serve to served/, which `make client` moves to python/palaver/http/static/
 */

import { execFileSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";

/** Source folders of the meeting page and the console. Nodes serve their files side by side, so each name may occur only once. */
const PAGE_SOURCES = ["../meeting", "../console", "../common"];
/** Style sheets of each page, in cascade order. The entry point of a page is the module with the page's name. */
const PAGES = {
  demo: ["colours.css", "demo.css", "demo-lobby.css", "demo-call.css", "demo-panels.css"],
  console: ["colours.css", "console.css"],
};
/** Modules that dist/ has only as parts of their one importer, which saves a page requests and the bytes of imports and exported names. */
const INLINED = {
  "palaver": ["happy-eyeballs", "heartbeat", "lease-keeper", "peer-requests", "reconnector", "room", "route", "unreliable-channel"],
  "palaver-call": ["repair-delay", "stats"],
  "palaver-media-node": ["subscriptions"],
  "palaver-peer-to-peer": ["peer-connection", "peer-tracks", "remote-peer"],
};

const compile = (...options) => execFileSync("tsc", options, { stdio: "inherit", shell: process.platform === "win32" });
const code = ["--declaration", "false", "--noCheck"];

if (process.argv[2] === "served") {
  rmSync("served", { recursive: true, force: true });
  compileServedClient();
  await buildPages();
} else {
  const commonjs = ["--module", "commonjs", "--moduleResolution", "bundler", "--verbatimModuleSyntax", "false"];
  compile("--emitDeclarationOnly", "--outDir", "dist/cjs");
  compile(...code, "--removeComments");
  for (const [importer, parts] of Object.entries(INLINED)) await inline(`${importer}.js`, parts.map((part) => `palaver-${part}.js`));
  await minify("dist", readdirSync("dist"), { lineLimit: 4000 });
  compile(...code, "--removeComments", ...commonjs, "--outDir", "dist/cjs");
  writeFileSync("dist/cjs/package.json", '{ "type": "commonjs" }\n');
  // Types are emitted once, for CommonJS, because ES modules may import CommonJS types but not the reverse.
  for (const { default: entry } of Object.values(JSON.parse(readFileSync("package.json", "utf-8")).exports))
    if (entry) writeFileSync(entry.replace(/js$/, "d.ts"), `export * from "${entry.replace("./dist/", "./cjs/")}";\n`);
}

/** Move modules of dist/ into the module that imports them. */
async function inline(importer, parts) {
  const { build } = await import("esbuild");
  const external = readdirSync("dist").filter((name) => name !== importer && !parts.includes(name)).map((name) => `./${name}`);
  const files = { absWorkingDir: resolve("dist"), entryPoints: [importer], outfile: importer, allowOverwrite: true };
  await build({ ...files, bundle: true, format: "esm", minifySyntax: true, external, logLevel: "warning", tsconfigRaw: {} });
  for (const part of parts) rmSync(`dist/${part}`);
}

/** Minify the scripts and style sheets among these files in place. Exported names, such as those of errors, are kept. */
async function minify(folder, names, options) {
  const { transform } = await import("esbuild");
  for (const name of names) {
    const loader = name.match(/\.(js|css)$/)?.[1];
    if (!loader) continue;
    const { code } = await transform(readFileSync(`${folder}/${name}`, "utf-8"), { minify: true, loader, ...options });
    writeFileSync(`${folder}/${name}`, code);
  }
}

/** Compile the client's browser modules to served/. They keep their comments, because applications may copy them. */
function compileServedClient() {
  compile(...code, "--outDir", "served");
  for (const name of readdirSync("served")) if (!name.startsWith("palaver")) rmSync(`served/${name}`);
}

/** Add the pages to served/: one script bundle and one style bundle for each page, and each source file under its own name. */
async function buildPages() {
  const { build } = await import("esbuild");
  const names = [];
  for (const folder of PAGE_SOURCES)
    for (const name of readdirSync(folder).filter((file) => !file.startsWith("."))) {
      cpSync(`${folder}/${name}`, `served/${name}`, { force: false, errorOnExist: true });
      names.push(name);
    }
  // The empty `tsconfigRaw` keeps esbuild from applying tsconfig.json, which is for src/.
  const common = { bundle: true, minify: true, logLevel: "warning", absWorkingDir: resolve("served"), tsconfigRaw: {} };
  // Only English, the fallback for missing texts, is bundled. Other languages and data channels load on demand.
  const languages = names.filter((name) => /^demo-words-(?!en\.)/.test(name));
  const external = [...languages, "palaver-channel-hub.js"].map((name) => `./${name}`);
  for (const [page, styles] of Object.entries(PAGES)) {
    const contents = styles.map((name) => `@import "./${name}";`).join("\n");
    await build({ ...common, stdin: { contents, loader: "css", resolveDir: common.absWorkingDir }, outfile: `${page}-bundle.css` });
    const script = { entryPoints: [`${page}.js`], format: "esm", target: "es2022", keepNames: true };
    await build({ ...common, ...script, external, outfile: `${page}-bundle.js` });
  }
  await minify("served", names, { target: "es2022" });
}
