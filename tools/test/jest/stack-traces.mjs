/**
 * Makes stack traces name the lines of the TypeScript sources. `--enable-source-maps` would parse the map of every module when
 * it is loaded; this reads a map only when a trace needs it.
 */
import { SourceMap } from 'node:module';
import { fileURLToPath } from 'node:url';
import { compile } from './compile.mjs';

/** @type {Map<string, SourceMap>} */
const maps = new Map();

/** @param {NodeJS.CallSite} frame */
function describe(frame) {
  const text = /** @type {{ toString(): string }} */ (frame).toString();
  const url = frame.getFileName() ?? '';
  if (!url.startsWith('file:') || !url.endsWith('.ts')) return text;
  const file = fileURLToPath(url);
  const map = maps.get(file) ?? new SourceMap(JSON.parse(compile(file).map));
  maps.set(file, map);
  const [line, column] = [frame.getLineNumber() ?? 1, frame.getColumnNumber() ?? 1];
  const origin = map.findOrigin(line, column);
  return 'lineNumber' in origin ? text.replace(`${url}:${line}:${column}`, `${file}:${origin.lineNumber}:${origin.columnNumber}`) : text;
}

/** Jest shows the source around the first frame outside node_modules, which must not be one of this runner. */
const isOfTests = (/** @type {NodeJS.CallSite} */ frame) => frame.getFileName()?.startsWith(new URL('.', import.meta.url).href) !== true;

export function mapStackTraces() {
  Error.prepareStackTrace = (error, frames) =>
    [Error.prototype.toString.call(error), ...frames.filter(isOfTests).map(describe)].join('\n    at ');
}
