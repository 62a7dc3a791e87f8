import type { FastifyRequest } from 'fastify';
import type { AuditEntry } from '@incus/api/access/audit.js';

/** What a route knows better than the request shows, such as the person who logs in. */
export type AuditNote = Partial<Pick<AuditEntry, 'user' | 'protocol' | 'objects'>>;

const notes = new WeakMap<FastifyRequest, AuditNote>();

/** Changes the audit record of a request. A stranger's request that fails with 401 is recorded only if it has a note. */
export const noteForAudit = (request: FastifyRequest, note: AuditNote): void => void notes.set(request, { ...notes.get(request), ...note });

export const auditNoteOf = (request: FastifyRequest): AuditNote | undefined => notes.get(request);
