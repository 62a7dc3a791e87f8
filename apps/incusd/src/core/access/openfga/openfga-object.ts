import type { NamedObject } from '@incus/db/repositories/core/named-objects.repository.js';
import { type ObjectRef, type ObjectType, SERVER } from '../entitlements.js';

/** How Incus names objects in OpenFGA: `instance:PROJECT/NAME`. Only slashes within a part are escaped. */
const escape = (part: string): string => part.replaceAll('/', '%2F');
const unescape = (part: string): string => part.replaceAll('%2F', '/');

/** Types that belong to the server and not to a project. */
const OF_SERVER: ReadonlySet<string> = new Set(['server', 'certificate', 'storage_pool', 'network_integration']);

export const belongsToServer = (type: ObjectType): boolean => OF_SERVER.has(type);

/** How many parts the names of objects have that are in storage pools. A member of the cluster may follow them. */
const PARTS: Readonly<Partial<Record<ObjectType, number>>> = { storage_bucket: 2, storage_volume: 3 };

export const userId = (name: string): string => `user:${escape(name)}`;

export function objectId({ type, project, name }: ObjectRef): string {
  if (type === 'project' || OF_SERVER.has(type)) return `${type}:${escape(name)}`;
  const parts = PARTS[type] === undefined ? [name] : name.split('/');
  return `${type}:${[project, ...parts].map(escape).join('/')}`;
}

export const idOf = ({ type, project, name }: NamedObject): string => objectId({ type: type as ObjectType, project, name });

/** @param id Of an object of a type that Incus has. */
export function objectOf(id: string): ObjectRef {
  const colon = id.indexOf(':');
  const type = id.slice(0, colon) as ObjectType;
  const [first = '', ...rest] = id
    .slice(colon + 1)
    .split('/')
    .map(unescape);
  if (type === 'server') return SERVER;
  if (type === 'project') return { type, project: first, name: first };
  if (OF_SERVER.has(type)) return { type, project: '', name: first };
  return { type, project: first, name: rest.slice(0, PARTS[type] ?? 1).join('/') };
}

/** OpenFGA cannot store others. Rights on the project of such an object count for it all the same. */
export const isNameable = (id: string): boolean => id.length <= 256 && /^[^:#\s]+:[^:#\s]+$/.test(id);
