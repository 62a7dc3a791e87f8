/** Finds the objects that a URL or a reply names. */
import { OBJECT_KINDS, type ObjectKind, type ObjectRef } from '@incus/db/repositories/core/object-ids.repository.js';

export interface ObjectPath {
  /** The outermost first. */
  readonly objects: readonly ObjectRef[];
  /** Set if the path ends with a collection. */
  readonly listed?: ObjectKind;
}

export function parseObjectPath(url: string): ObjectPath {
  const objects: ObjectRef[] = [];
  let rest = /^\/1\.0\/([^?]*)/.exec(url)?.[1] ?? '';
  let kinds = OBJECT_KINDS;
  for (;;) {
    const kind = kinds.find(({ collection }) => `${rest}/`.startsWith(`${collection}/`));
    if (kind === undefined) return { objects };
    const [name = '', ...below] = rest.slice(kind.collection.length + 1).split('/');
    if (name === '') return { objects, listed: kind };
    objects.push({ kind, name: decodeURIComponent(name), parent: objects.at(-1) });
    rest = below.join('/');
    kinds = kind.children?.kinds ?? [];
  }
}

/** Only what the reply itself shows, because lists leave out what the caller may not see. */
export function objectsInReply({ objects, listed }: ObjectPath, metadata: unknown): ObjectRef[] {
  const parent = objects.at(-1);
  if (listed !== undefined) return entriesOf(metadata, listed, parent);
  const fields = (metadata ?? {}) as Readonly<Record<string, unknown>>;
  return (parent?.kind.children?.kinds ?? []).flatMap((kind) => entriesOf(fields[kind.collection], kind, parent));
}

function entriesOf(list: unknown, kind: ObjectKind, parent: ObjectRef | undefined): ObjectRef[] {
  if (!Array.isArray(list)) return [];
  return list.flatMap((entry: Readonly<Record<string, unknown>>) => {
    const name = entry[kind.nameColumn ?? 'name'] ?? entry['server_name'];
    // Some lists have `PARENT/NAME`.
    return typeof name === 'string' ? { kind, name: name.slice(name.indexOf('/') + 1), parent } : [];
  });
}

/** The snapshot that the body of a PUT restores. */
export function objectsInBody({ objects }: ObjectPath, body: unknown): ObjectRef[] {
  const parent = objects.at(-1);
  const kind = parent?.kind.children?.kinds.find(({ collection }) => collection === 'snapshots');
  const name = (body as { readonly restore?: unknown } | null | undefined)?.restore;
  return kind !== undefined && typeof name === 'string' ? [{ kind, name, parent }] : [];
}

export const urlOfObject = (object: ObjectRef, project: string): string =>
  isInProject(object) ? `${pathOf(object)}?project=${encodeURIComponent(project)}` : pathOf(object);

const pathOf = ({ kind, name, parent }: ObjectRef): string =>
  `${parent === undefined ? '/1.0' : pathOf(parent)}/${kind.collection}/${encodeURIComponent(name)}`;

const isInProject = ({ kind, parent }: ObjectRef): boolean => kind.project !== undefined || (parent !== undefined && isInProject(parent));
