import type { IncomingMessage } from 'node:http';
import { Injectable } from '@nestjs/common';
import { joinHostPort } from '@incus/base/host-port.js';
import type { HandedListeners } from '@incus/drivers/host/sockets/handed-listeners.js';
import { hostAddresses } from '@incus/drivers/host/network/host-addresses.js';
import { type Handlers, listenTls, parseListenAddress, type TlsListener } from '../core/http/listeners.js';
import { errorBody } from '../core/http/fault.filter.js';
import { ServerCertificate } from '../core/member/certificate.js';
import { invalid } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { apiRoute } from '@incus/drivers/network/floating/address-guard.js';
import { METRICS_PORT } from '@incus/api/server/metrics.js';
import { ingressSettings } from '@incus/api/ingress/settings.js';
import { API_ADDRESS_KEY, serviceAddresses } from '../networks/listeners/listener-checks.js';

const HTTPS_PORT = 8443;
const defaultPort = (slot: Slot): number => (slot === 'metrics' ? METRICS_PORT : HTTPS_PORT);

/** Where the API is served over TLS; empty: not there. */
export interface ListenAddresses {
  /** `core.https_address`: for clients. */
  readonly api: string;
  /** `cluster.https_address`: for the other members. */
  readonly cluster: string;
  /** `core.metrics_address`: for whoever collects figures, and nothing else. */
  readonly metrics: string;
}

interface Current {
  readonly text: string;
  readonly host: string;
  readonly port: number;
  readonly listener: TlsListener;
}

type Slot = keyof ListenAddresses;

/**
 * The API's TLS listeners, which follow `core.https_address`, `cluster.https_address` and `core.metrics_address` while the
 * daemon runs. Where the first covers the second there is one only.
 */
@Injectable()
export class HttpsListener {
  /** Whether the host has an address only for a while, and on behalf of something else. */
  isForeign: (address: string) => boolean = () => false;
  /** Called after a listener has moved. */
  onMoved: () => void = () => undefined;
  private readonly current = new Map<Slot, Current>();
  private wanted: ListenAddresses = { api: '', cluster: '', metrics: '' };
  private handlers: Handlers | undefined;
  private handed: HandedListeners | undefined;

  constructor(@ServerCertificate private readonly certificate: ServerCertificate) {}

  /** Requests go to `handlers` from now on. Called once, before anything else. */
  serve(handlers: Handlers): void {
    this.handlers = handlers;
  }

  /** Prefers these sockets to new ones. Called before {@link listenOn}. */
  adopt(handed: HandedListeners): void {
    this.handed = handed;
  }

  /** New connections wait for the next daemon if systemd keeps the sockets, and are refused otherwise. Open ones stay. */
  leaveToSuccessor(): void {
    for (const { listener } of this.current.values()) {
      this.handed?.store(listener.fd);
      listener.stopAccepting();
    }
  }

  /** Of the listener for clients. */
  get address(): { readonly host: string; readonly port: number } | undefined {
    return this.current.get('api');
  }

  /** Of the listener for metrics, with its port. */
  get metricsAddress(): string | undefined {
    const metrics = this.current.get('metrics');
    return metrics === undefined ? undefined : joinHostPort(metrics.host, metrics.port);
  }

  /** Where clients reach the API: a wildcard address stands for every address of the host. */
  addresses(): string[] {
    const { address } = this;
    if (address === undefined) return [];
    if (address.host !== '' && address.host !== '::' && address.host !== '0.0.0.0') return [joinHostPort(address.host, address.port)];
    return hostAddresses(address.host === '0.0.0.0')
      .filter((host) => !this.isForeign(host))
      .map((host) => joinHostPort(host, address.port));
  }

  /**
   * Moves to other addresses; an empty one stops listening there, one that is left out stays. When a new address does not
   * work everything is as it was.
   * @throws Fault `invalid`
   */
  async listenOn(addresses: Partial<ListenAddresses>): Promise<void> {
    const before = this.wanted;
    const wanted = { ...before, ...addresses };
    try {
      await this.move(wanted);
    } catch (error) {
      await this.move(before);
      throw error;
    } finally {
      this.onMoved();
    }
    this.wanted = wanted;
  }

  /** Shows the server's certificate as it is now to whoever connects from now on. */
  renew(): void {
    for (const { listener } of this.current.values()) listener.renew(this.certificate);
  }

  async close(): Promise<void> {
    await Promise.all([...this.current.values()].map(({ listener }) => listener.close()));
    this.current.clear();
  }

  private async move({ api, cluster, metrics }: ListenAddresses): Promise<void> {
    const { handlers } = this;
    if (handlers === undefined) return;
    const next: ListenAddresses = { api, cluster: isCovered(cluster, api) ? '' : cluster, metrics };
    const slots = (['api', 'cluster', 'metrics'] as const).filter((slot) => next[slot] !== (this.current.get(slot)?.text ?? ''));
    // The same port on another host part cannot be bound beside the old listener: let go first.
    const clashes = slots.filter((slot) => {
      const port = this.current.get(slot)?.port;
      return port !== undefined && slots.some((other) => next[other] !== '' && portOf(other, next[other]) === port);
    });
    for (const slot of clashes) {
      // Its port is free at once. Open connections stay: the request for this very change came through one of them.
      this.current.get(slot)?.listener.stopAccepting();
      this.current.delete(slot);
    }
    for (const slot of slots) {
      const previous = this.current.get(slot);
      const text = next[slot];
      if (text === '') this.current.delete(slot);
      else {
        const address = parseListenAddress(text, defaultPort(slot));
        const served = slot === 'metrics' ? metricsOnly(handlers) : handlers;
        const handed = await this.handed?.take(address.host, address.port);
        this.current.set(slot, { text, ...address, listener: await listenTls(address, this.certificate, served, handed) });
      }
      // The request that asked for the change may have come through the old listener: let it finish.
      previous?.listener.stopAccepting();
    }
  }
}

/** @throws Fault `invalid` if the API and the proxy for routes would have the same port of one floating address */
export function requireOwnFloatingPort(config: ConfigMap): void {
  const ingress = ingressSettings(config);
  const own = config['core.https_address'];
  if (!ingress?.floatingAddress || !own || !config[API_ADDRESS_KEY] || serviceAddresses(config).length > 1) return;
  const { port } = parseListenAddress(own, HTTPS_PORT);
  if (port === ingress.httpPort || port === ingress.httpsPort)
    throw invalid(`The API and the proxy for routes cannot both use port ${port} of ${ingress.floatingAddress}. Give each its own address`);
}

/** @throws Fault `invalid` if the API cannot be served on a new floating address */
export function requireFloatingApi(before: ConfigMap, after: ConfigMap): void {
  const [address, own] = [after[API_ADDRESS_KEY], after['core.https_address']];
  if (!address || address === before[API_ADDRESS_KEY] || (own && apiRoute(address, parseListenAddress(own, HTTPS_PORT)))) return;
  throw invalid(
    `Cannot set ${API_ADDRESS_KEY}: core.https_address must be a wildcard, or an IP address of the same family other than loopback`,
  );
}

const portOf = (slot: Slot, text: string): number => parseListenAddress(text, defaultPort(slot)).port;

/** Paths that exist at the address for figures. */
const METRICS_PATHS: ReadonlySet<string> = new Set(['/', '/1.0', '/1.0/metrics', '/1.0/metrics/targets']);

const metricsRequests = new WeakSet<IncomingMessage>();

export const cameToMetricsAddress = (request: IncomingMessage): boolean => metricsRequests.has(request);

function metricsOnly(handlers: Handlers): Handlers {
  const { isTrustedProxy: _noProxies, ...observers } = handlers;
  return {
    ...observers,
    request: (request, response) => {
      metricsRequests.add(request);
      if (METRICS_PATHS.has((request.url ?? '').split('?')[0] ?? '')) return handlers.request(request, response);
      return void response.writeHead(404, { 'content-type': 'application/json' }).end(errorBody(404, 'Not Found'));
    },
    upgrade: (_request, socket) => void socket.destroy(),
  };
}

export const WILDCARDS: ReadonlySet<string> = new Set(['', '::', '0.0.0.0']);

/** Whether whoever listens on `by` is reached at `address` too. */
export function isCovered(address: string, by: string): boolean {
  if (address === '' || by === '') return address === '';
  const [one, other] = [parseListenAddress(address, HTTPS_PORT), parseListenAddress(by, HTTPS_PORT)];
  if (one.port !== other.port) return false;
  return one.host === other.host || (WILDCARDS.has(other.host) && (other.host !== '0.0.0.0' || !one.host.includes(':')));
}
