import type { FastifyReply, FastifyRequest } from 'fastify';
import type { Caller } from '../access/caller.js';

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
}
