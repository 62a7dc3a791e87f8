import type { IncomingMessage, ServerResponse } from 'node:http';
import { Fault } from '@incus/base/fault.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { certificateExists, getCertificate } from '@incus/db/repositories/access/certificates.repository.js';
import { serverConfigNow, globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { userNames } from '@incus/drivers/host/sockets/user-names.js';
import type { Caller } from './caller.js';
import { CLIENT_CLASSES, type ClientClass, type Route, type Routes, routesOf } from '@incus/api/server/route-settings.js';
import { TlsConnections } from './tls-connections.js';

/** What a known certificate is. Undefined: it is not in the trust store. */
type Lookup = (fingerprint: string) => { readonly projects: ReadonlySet<string> | undefined; readonly isApplicant?: true } | undefined;

const OWN_UID = process.geteuid?.() ?? 0;

/** Root and the daemon's own user can always correct the routes on the Unix socket. */
const isOwner = (username: string): boolean => username === 'root' || username === userNames.of(OWN_UID);

/** Follows `authorization.client.*`. A new route ends the connections of the remote clients of its class, which may have lost rights. */
export class ClientRoutes {
  private known: { readonly config: object; readonly routes: Routes } | undefined;
  private followed: Routes;
  private readonly connections = new TlsConnections();

  constructor(
    private readonly store: Store,
    private readonly lookup: Lookup,
  ) {
    this.followed = this.routes;
    store.watch(({ changes }) => void (changes.some(({ table }) => table === 'config') && this.follow()), { onGap: () => this.follow() });
  }

  /**
   * @param response Undefined for a connection that is being upgraded.
   * @returns Undefined for a caller without a route. @throws Fault `forbidden` for a caller whose class is denied
   */
  admit(caller: Caller, request: IncomingMessage, response: ServerResponse | undefined): Route | undefined {
    const kind = this.classOf(caller);
    if (kind === undefined) return undefined;
    const { route, refusal } = this.routes[kind];
    if (refusal !== undefined) throw new Fault('forbidden', refusal);
    if (caller.identity.kind !== 'member' && caller.identity.kind !== 'unix') this.connections.use(kind, request, response);
    return route;
  }

  get sendsCertificatesToOpenFga(): boolean {
    return this.routes.tls.route === 'openfga' || this.routes['tls-restricted'].route === 'openfga';
  }

  /** The name in OpenFGA of a trusted certificate. Undefined if OpenFGA does not decide for it. */
  personOf(fingerprint: string): string | undefined {
    const kind = this.sendsCertificatesToOpenFga ? this.classOfCertificate(fingerprint) : undefined;
    if (kind === undefined || this.routes[kind].route !== 'openfga') return undefined;
    if (globalConfigNow(this.store).text('authorization.openfga.tls.identifier') !== 'name') return fingerprint;
    return (
      this.store.readNow((view) => (certificateExists(view, fingerprint) ? getCertificate(view, fingerprint).name : '')) || fingerprint
    );
  }

  private get routes(): Routes {
    const config = serverConfigNow(this.store);
    if (this.known?.config !== config) this.known = { config, routes: routesOf(new ServerConfigValues(config)) };
    return this.known.routes;
  }

  /** By the requestor, so that a forwarded request keeps its class. */
  private classOf({ requestor }: Caller): ClientClass | undefined {
    const { protocol } = requestor;
    if (protocol === 'tls') return this.classOfCertificate(requestor.username);
    if (protocol === 'oidc') return 'oidc';
    if (protocol === 'token' || protocol === 'user') return 'other';
    if (protocol === 'admin') return isOwner(requestor.username) ? 'other' : 'unix';
    if (protocol !== 'unix' || this.routes.unix.route === undefined) return undefined;
    return isOwner(requestor.username) ? undefined : 'unix';
  }

  /** A server that is joining has only what its token allows. */
  private classOfCertificate(fingerprint: string): ClientClass | undefined {
    const rights = this.lookup(fingerprint);
    if (rights?.isApplicant === true) return undefined;
    return rights?.projects === undefined ? 'tls' : 'tls-restricted';
  }

  private follow(): void {
    const before = this.followed;
    this.followed = this.routes;
    for (const kind of CLIENT_CLASSES) if (before[kind].route !== this.followed[kind].route) this.connections.drop(kind);
  }
}
