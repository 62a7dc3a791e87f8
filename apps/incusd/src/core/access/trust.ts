import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Revocations } from '@incus/client/certificate-verdict.js';
import type { ProjectFeature } from '@incus/db/repositories/projects/projects.repository.js';
import type { Loop } from '../loop.js';
import { port } from '../port.js';
import type { Caller, Limits } from './caller.js';
import type { ClientRoutes } from './client-routes.js';
import type { GroupRights } from './group-rights.js';
import type { OpenFgaRights } from './openfga/openfga-rights.js';
import type { ScriptletRights } from './scriptlet/scriptlet-rights.js';

/** What the holder of a client certificate may do. */
export interface Rights {
  /** The only projects it may touch; undefined: everything. */
  readonly projects: ReadonlySet<string> | undefined;
  /** It is another member of the cluster. */
  readonly isMember?: true;
  /** It has shown a join token, and may see what it needs for it. */
  readonly isApplicant?: true;
}

/** Which client certificates we know, and what they are good for. */
export interface TrustStore {
  readonly groups: GroupRights;
  readonly openFga: OpenFgaRights;
  readonly scriptlet: ScriptletRights;
  readonly routes: ClientRoutes;
  readonly reviews: Pick<Loop, 'now' | 'stop'>;
  /**
   * The connection lasts only as long as the rights found here.
   * @param fingerprint Lower-case hex SHA-256 of the certificate in DER.
   * @param response Undefined for a connection that is being upgraded.
   * @returns Undefined for a certificate we do not know.
   */
  admit(fingerprint: string, request: IncomingMessage, response: ServerResponse | undefined): Rights | undefined;
  /** As {@link admit}, for a client certificate whose key signed something that the request shows. */
  admitKey(fingerprint: string, request: IncomingMessage, response: ServerResponse | undefined): Rights | undefined;
  /**
   * Follows the rights of the client behind a request, also a forwarded one.
   * @returns A function for its present limits, which returns undefined once its access is revoked. Undefined if the database does not
   * decide about this caller.
   */
  limitsOf(caller: Caller, request: IncomingMessage): (() => Limits | undefined) | undefined;
  isMember(fingerprint: string): boolean;
  /** @returns What the holder of a certificate for metrics may see; undefined for any other certificate. */
  measuring(fingerprint: string): Rights | undefined;
  /** The server has a CA (`server.ca`). */
  readonly hasAuthority: boolean;
  /** Of that CA (`ca.crl`). */
  readonly revocations: Revocations | undefined;
  /** Why a client that we know is refused now, such as an expired certificate. Undefined also for an unknown one. */
  problemOf(fingerprint: string): string | undefined;
  /** Why a certificate would be refused now, even if it were in the trust store. */
  problemOfShown(fingerprint: string, der: Buffer): string | undefined;
  /** @throws Fault `not-found` when the project does not exist. */
  effectiveProject(project: string, feature: ProjectFeature): string;
}
export const TrustStore = port('TrustStore');

export function losesRights(before: Rights, after: Rights | undefined): boolean {
  if (after === undefined) return true;
  if (after.projects === undefined) return false;
  const { projects } = after;
  return before.projects === undefined || [...before.projects].some((project) => !projects.has(project));
}
