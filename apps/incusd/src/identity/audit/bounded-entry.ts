import type { AuditEntry } from '@incus/api/access/audit.js';

/** In characters. Valid names and paths are shorter. */
const NAME_MAX = 256;
const PATH_MAX = 1024;
const OBJECTS_MAX = 20;

const cut = (text: string, max: number): string => (text.length > max ? `${text.slice(0, max)}… (${text.length} characters)` : text);

/** Cuts the fields whose length a caller controls: every member stores a record for months. */
export const bounded = (entry: AuditEntry): AuditEntry => ({
  ...entry,
  user: cut(entry.user, NAME_MAX),
  path: cut(entry.path, PATH_MAX),
  project: cut(entry.project, NAME_MAX),
});

export const boundedObjects = (objects: readonly string[]): string[] => [
  ...objects.slice(0, OBJECTS_MAX).map((object) => cut(object, PATH_MAX)),
  ...(objects.length > OBJECTS_MAX ? [`… (${objects.length} objects)`] : []),
];
