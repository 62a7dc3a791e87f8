/** `GET /1.0/x-routes`. Routes are changed through the key `ingress.routes` of instances, or of the server. */
import type { Remedy } from '@incus/base/remedy.js';
import type { RouteOptions } from './route-options.js';

export const ROUTES_EXTENSION = 'x_routes';

/** `pending` mends itself. A route with a `warning` serves, and one that is `failed` does not. */
export type RouteStatus = 'ok' | 'pending' | 'warning' | 'failed';

export interface RouteCheck extends Remedy {
  readonly status: RouteStatus;
  readonly message: string;
}

export interface RouteBackend {
  /** Empty for the target of a route of the server. */
  readonly instance: string;
  readonly location: string;
  /** Empty while the proxy cannot reach the instance. */
  readonly address: string;
  readonly port: number;
  /** Whether it gets requests. */
  readonly online: boolean;
}

export interface Route {
  /** The host, and the path unless that is `/`. */
  readonly name: string;
  readonly host: string;
  readonly path: string;
  readonly project: string;
  /** With the port of the proxy, unless that is 443. */
  readonly url: string;
  readonly backends: readonly RouteBackend[];
  /** The worst of its checks. */
  readonly status: RouteStatus;
  readonly checks: Readonly<Record<'proxy' | 'dns' | 'certificate' | 'backend', RouteCheck>> & {
    /** What a real request through each member has got. It is missing while no request was sent. */
    readonly request?: RouteCheck;
  };
  /** Those in effect, also the default of `allow`. `password` has only the names of the users, and `backend_ca` a fingerprint. Extension `x_route_options`. */
  readonly options?: RouteOptions;
  /** The names above it from which it has `allow` or `password`. Extension `x_route_locks`. */
  readonly locked_by?: readonly string[];
}

/** `GET /1.0/x-route-log?route=NAME`, the oldest first. Extension `x_route_options`. */
export interface RouteLogEntry {
  /** When the request arrived. */
  readonly time: string;
  /** The member that the visitor has connected to. */
  readonly location: string;
  /** The visitor's address. */
  readonly client: string;
  /** `TLS` for a connection that is passed through. */
  readonly method: string;
  readonly host: string;
  /** Without the query, which may hold secrets. */
  readonly path: string;
  /** 0 without a response. */
  readonly status: number;
  /** Sent to the visitor. */
  readonly bytes: number;
  readonly duration_ms: number;
  /** Why it has not ended as usual. Else empty. */
  readonly problem: string;
}
