/** Finds the routes and their handlers. */
import { declarationOf, decoratorOf, sources, textOf, ts } from './program.mjs';
import { SERVED_UPGRADES } from '../../../apps/incusd/dist/core/http/served-upgrades.js';

/** @import TS from '@typescript/typescript6' */

/**
 * @typedef {object} Route
 * @property {string} method
 * @property {string} path With parameters as `{name}`.
 * @property {TS.Node} handler
 * @property {string} summary
 * @property {boolean} isAnonymous
 * @property {string} [protocol] Of a connection upgrade.
 */

const METHODS = ['Get', 'Head', 'Post', 'Put', 'Patch', 'Delete'];

/** The file and the protocol of a connection upgrade, by the end of its path. @type {Record<string, [string, string]>} */
const UPGRADES = {
  events: ['events', 'websocket'],
  websocket: ['operations', 'websocket'],
  sftp: ['sftp', 'sftp'],
  nbd: ['nbd', 'nbd'],
  'port-forward': ['port-forward', 'tcp'],
};

/** Without those below `/internal`, which may change with each release. @returns {Route[]} */
export function findRoutes() {
  const routes = sources.flatMap(({ statements }) => statements.filter(ts.isClassDeclaration)).flatMap(routesOf);
  return [...routes, ...SERVED_UPGRADES.map(upgradeOf)].filter(({ path }) => !path.startsWith('/internal'));
}

/** @param {TS.ClassDeclaration} controller @returns {Route[]} */
function routesOf(controller) {
  const prefix = decoratorOf(controller, 'Controller');
  if (prefix === undefined) return [];
  return methodsOf(controller).flatMap((handler) =>
    METHODS.flatMap((method) => {
      const rest = decoratorOf(handler, method);
      if (rest === undefined) return [];
      const segments = [...prefix, ...rest].flatMap((part) => textOf(part).split('/')).filter(Boolean);
      const path = `/${segments.map((segment) => segment.replace(/^:(.+)/, '{$1}').replace('*', '{path}')).join('/')}`;
      const names = `${controller.name?.text.replace(/Controller$/, '')}: ${handler.name.getText()}`;
      const summary = names.replaceAll(/\B[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
      return [{ method: method.toUpperCase(), path, handler, summary, isAnonymous: isAnonymous(decoratorOf(handler, 'RouteConfig')?.[0]) }];
    }),
  );
}

/** With the inherited ones. @param {TS.ClassDeclaration} declaration @returns {TS.MethodDeclaration[]} */
function methodsOf({ members, heritageClauses }) {
  const extended = heritageClauses?.find(({ token }) => token === ts.SyntaxKind.ExtendsKeyword)?.types[0];
  const base = extended && declarationOf(extended.expression);
  return [...members.filter(ts.isMethodDeclaration), ...(base && ts.isClassDeclaration(base) ? methodsOf(base) : [])];
}

/** @param {string} route @returns {Route} */
function upgradeOf(route) {
  const [method = '', path = ''] = route.split(' ');
  const [file, protocol] = UPGRADES[path.split('/').at(-1) ?? ''] ?? [];
  const handler = sources.find(({ fileName }) => fileName.endsWith(`/${file}.upgrade.ts`));
  if (handler === undefined) throw new Error(`Add the connection upgrade "${route}" to ${import.meta.filename}`);
  return { method, path, handler, protocol, summary: `Connection upgrade: ${protocol}`, isAnonymous: isAnonymous(handler) };
}

/** @param {TS.Node | undefined} node @returns {boolean} */
function isAnonymous(node) {
  if (node === undefined) return false;
  if (ts.isPropertyAssignment(node) && node.name.getText() === 'anonymous') return node.initializer.kind === ts.SyntaxKind.TrueKeyword;
  const isArgument = ts.isIdentifier(node) && ts.isDecorator(node.parent.parent);
  return isArgument ? isAnonymous(declarationOf(node)) : (ts.forEachChild(node, isAnonymous) ?? false);
}
