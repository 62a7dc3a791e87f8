/** Judges the graph of imports. */

/**
 * @typedef {ReadonlyMap<string, readonly string[]>} Graph What each file imports, as `resolveImport` names it.
 * @typedef {{ path?: string | string[], pathNot?: string | string[] }} Selector Regular expressions. Without any it selects everything.
 * @typedef {object} Rule Forbids imports.
 * @property {string} name
 * @property {Selector} from
 * @property {Selector} to
 * @property {boolean} [isTransitive] It also forbids them through other files.
 */

/** @type {(selector: Selector) => (name: string) => boolean} */
function matcherOf({ path = '', pathNot = [] }) {
  const wanted = [path].flat().map((pattern) => new RegExp(pattern));
  const exempt = [pathNot].flat().map((pattern) => new RegExp(pattern));
  return (name) => wanted.some((pattern) => pattern.test(name)) && !exempt.some((pattern) => pattern.test(name));
}

/**
 * @param {Graph} graph
 * @param {string} file
 * @param {boolean} isTransitive
 * @returns The shortest chain of imports to everything that the file imports.
 */
function chainsFrom(graph, file, isTransitive) {
  const chains = new Map(graph.get(file)?.map((target) => [target, `${file} -> ${target}`]));
  if (!isTransitive) return chains;
  // A map also iterates over what is added during the loop.
  for (const [importer, chain] of chains)
    for (const target of graph.get(importer) ?? []) if (!chains.has(target)) chains.set(target, `${chain} -> ${target}`);
  return chains;
}

/** @type {(graph: Graph, rule: Rule) => string[]} */
function forbiddenImports(graph, { name, from, to, isTransitive = false }) {
  const isForbidden = matcherOf(to);
  return [...graph.keys()]
    .filter(matcherOf(from))
    .flatMap((file) => [...chainsFrom(graph, file, isTransitive)].filter(([target]) => isForbidden(target)))
    .map(([, chain]) => `${name}: ${chain}`);
}

/** @param {Graph} graph */
function cycles(graph) {
  /** @type {string[]} */
  const found = [];
  /** @type {Set<string>} */
  const visited = new Set();
  /** @param {string} file @param {string[]} importers */
  function visit(file, importers) {
    const start = importers.indexOf(file);
    if (start >= 0) found.push(`no cycles: ${[...importers.slice(start), file].join(' -> ')}`);
    if (visited.has(file)) return;
    visited.add(file);
    const chain = [...importers, file];
    for (const target of graph.get(file) ?? []) visit(target, chain);
  }
  for (const file of graph.keys()) visit(file, []);
  return found;
}

/** One line for each forbidden import and each cycle. @type {(graph: Graph, rules: readonly Rule[]) => string[]} */
export const violationsOf = (graph, rules) => [...rules.flatMap((rule) => forbiddenImports(graph, rule)), ...cycles(graph)];
