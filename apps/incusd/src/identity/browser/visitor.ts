import { TLSSocket } from 'node:tls';
import { createParamDecorator, type ExecutionContext } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type { AuthLoginRecord } from '@incus/db/repositories/access/auth-logins.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { identityShown } from '../../core/access/credentials.js';
import { type AuditNote, noteForAudit } from '../../core/http/audit-notes.js';
import { browserLoginOf } from './browser-logins.js';

const USER_AGENT_MAX = 256;

/** A caller of the routes for logins and passkeys, with what they need to know of its request. */
export interface Visitor {
  readonly caller: Caller;
  /** The login that the request came with. */
  readonly login: AuthLoginRecord | undefined;
  /** It shows a JWT that the key of a certificate signed, not the certificate. */
  readonly showsJwt: boolean;
  /** The address that it asked for, in its own words. Undefined on the Unix socket. */
  readonly site: URL | undefined;
  /** The port at which this member accepted the connection. */
  readonly port: number | undefined;
  readonly userAgent: string;
  readonly audit: (note: AuditNote) => void;
}

export const VisitorOf: ParameterDecorator = createParamDecorator((_: unknown, context: ExecutionContext): Visitor => {
  const request = context.switchToHttp().getRequest<FastifyRequest>();
  const login = browserLoginOf(request.raw);
  return {
    caller: request.caller,
    login,
    showsJwt: login === undefined && identityShown(request.raw)?.kind === 'tls',
    site: siteOf(request),
    port: request.raw.socket.localPort,
    userAgent: (request.headers['user-agent'] ?? '').slice(0, USER_AGENT_MAX),
    audit: (note) => noteForAudit(request, note),
  };
})();

/** A reverse proxy may have replaced the header `Host`. */
function siteOf({ raw, headers }: FastifyRequest): URL | undefined {
  const url = `https://${
    String(headers['x-forwarded-host'] ?? headers.host ?? '')
      .split(',')[0]
      ?.trim() ?? ''
  }`;
  return raw.socket instanceof TLSSocket && URL.canParse(url) ? new URL(new URL(url).origin) : undefined;
}
