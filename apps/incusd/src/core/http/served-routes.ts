import { RequestMethod, type Type } from '@nestjs/common';

/** A method and a path as the contract writes it, parameters without names: `GET /1.0/instances/{}`. */
export type ServedRoute = string;

/** What modules serve, with those they import, read from the decorators of their controllers: no daemon has to run. */
export function servedRoutes(modules: readonly Type[]): ServedRoute[] {
  const seen = new Set<Type>();
  const controllers = new Set(modules.flatMap((module) => controllersOf(module, seen)));
  return [...controllers].flatMap(routesOf);
}

/** Parameters by position: the contract and the controllers name them differently. */
export const unnamed = (path: string): string =>
  path
    .replaceAll(/\/+/g, '/')
    .replace(/(.)\/$/, '$1')
    .replaceAll(/\{[^}]*\}|:[A-Za-z]+|\*[A-Za-z]*/g, '{}');

function controllersOf(module: Type, seen: Set<Type>): Type[] {
  if (seen.has(module)) return [];
  seen.add(module);
  const own = (Reflect.getMetadata('controllers', module) ?? []) as Type[];
  const imports = (Reflect.getMetadata('imports', module) ?? []) as unknown[];
  return [...own, ...imports.flatMap((inner) => (typeof inner === 'function' ? controllersOf(inner as Type, seen) : []))];
}

function routesOf(controller: Type): ServedRoute[] {
  const prefixes = [Reflect.getMetadata('path', controller) as string | string[]].flat();
  return membersOf(controller.prototype as object).flatMap(([name, { value: handler }]: [string, { readonly value?: unknown }]) => {
    // Its path is the prefix.
    if (name === 'constructor') return [];
    const path = typeof handler === 'function' ? (Reflect.getMetadata('path', handler) as string | string[] | undefined) : undefined;
    if (path === undefined) return [];
    const method = RequestMethod[Reflect.getMetadata('method', handler as object) as RequestMethod];
    return prefixes.flatMap((prefix) => [path].flat().map((part) => `${method} ${unnamed(`/${prefix}/${part}`)}`));
  });
}

/** With those that are inherited. */
function membersOf(prototype: object): [string, PropertyDescriptor][] {
  if (prototype === Object.prototype) return [];
  return [...Object.entries(Object.getOwnPropertyDescriptors(prototype)), ...membersOf(Object.getPrototypeOf(prototype) as object)];
}
