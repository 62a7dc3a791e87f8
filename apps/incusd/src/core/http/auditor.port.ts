import type { FastifyReply, FastifyRequest } from 'fastify';
import type { AuditEntry } from '@incus/api/access/audit.js';
import type { Caller } from '../access/caller.js';
import { port } from '../port.js';

export type OwnAction = Pick<AuditEntry, 'method' | 'path' | 'project' | 'objects'>;

/** The record of something that the daemon did by itself. */
export function ownEntry(action: OwnAction, { at, member, revision }: Pick<AuditEntry, 'at' | 'member' | 'revision'>): AuditEntry {
  const { method, path, project, objects } = action;
  return { at, member, user: '', protocol: 'cluster', address: '', method, path, project, status: 200, objects, operation: '', revision };
}

/** Keeps account of what callers change on this member. */
export interface Auditor {
  /** Before anything is done. */
  begun(request: FastifyRequest): void;
  /** Also for requests that never began. */
  ended(request: FastifyRequest, reply: FastifyReply): void;
  /** @param status Of the answer */
  refused(request: FastifyRequest, status: number): void;
  /** A connection over which files or disks can be written, or one to a port inside an instance. */
  opened(caller: Caller, protocol: string, path: string): void;
  /** Something that no client has asked for. */
  acted(action: OwnAction): void;
}
export const AuditorOf = port('Auditor');
