/** A client that has looked at an object acts on that one, or fails. Requests without the two headers read nothing here. */
import type { FastifyRequest } from 'fastify';
import { conflict } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { IF_IDS_HEADER, type ObjectIds, WANT_IDS_HEADER } from '@incus/api/values/object-ids.js';
import { rowIdsOf } from '@incus/db/repositories/core/object-ids.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isTrusted } from '../access/caller.js';
import { requireAtCommit } from '../access/commit-rights.js';
import { objectsInBody, objectsInReply, parseObjectPath, urlOfObject } from './object-paths.js';

/** Call it just before the controller. @throws Fault `conflict` */
export async function serveObjectIds(store: Store, request: FastifyRequest): Promise<void> {
  if (!isTrusted(request.caller)) return;
  if (request.method === 'GET' && request.headers[WANT_IDS_HEADER] !== undefined && !request.caller.allProjects)
    request.idsOf = (metadata) => store.readNow((view) => idsOf(view, request, metadata));
  const header = request.headers[IF_IDS_HEADER];
  if (typeof header !== 'string' || header === '') return;
  const check = (view: View): void => requireSame(view, request, new URLSearchParams(header));
  // The view of the transaction would no longer show an object that it has just deleted or renamed.
  requireAtCommit(request.caller.requestor, () => store.readNow(check));
  await store.read(check);
}

function idsOf(view: View, { url, caller: { project } }: FastifyRequest, metadata: unknown): ObjectIds {
  const path = parseObjectPath(url);
  const ids: Record<string, string> = {};
  for (const object of [...path.objects, ...objectsInReply(path, metadata)]) {
    const rows = rowIdsOf(view, project, object);
    if (rows.length > 0) ids[urlOfObject(object, project)] = rows.join('.');
  }
  return ids;
}

/** A name that nothing has passes: the route reports that itself. */
function requireSame(view: View, { url, body, caller: { project } }: FastifyRequest, expected: URLSearchParams): void {
  const path = parseObjectPath(url);
  for (const object of [...path.objects, ...objectsInBody(path, body)]) {
    const seen = expected.get(urlOfObject(object, project))?.split('.');
    if (seen === undefined || rowIdsOf(view, project, object).every((id) => seen.includes(String(id)))) continue;
    const subject = `${object.kind.noun} ${quote(object.name)}`;
    throw conflict(`The ${subject} was renamed or deleted, and a different one has its name now. Nothing was changed`);
  }
}
