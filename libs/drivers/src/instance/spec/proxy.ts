/** Connections passed on by a process of their own, which ends with the instance. */
export interface RelayedProxy {
  readonly kind: 'relay';
  readonly device: string;
  /** Which side listens. */
  readonly bind: 'host' | 'instance';
  /** As configured: `tcp:127.0.0.1:80-85`, `unix:@name`. */
  readonly listen: string;
  readonly connect: string;
  /** In the words of `incus-sidecar proxy`: `uid=1000`, `proxy-protocol`. */
  readonly options: readonly string[];
}

/** Connections whose destination the kernel rewrites. */
export interface NatProxy {
  readonly kind: 'nat';
  readonly device: string;
  readonly protocol: 'tcp' | 'udp';
  readonly family: 4 | 6;
  readonly listenAddress: string;
  readonly listenPorts: readonly number[];
  /** A fixed address of the instance. */
  readonly targetAddress: string;
  /** One for all, or as many as there are to listen at. */
  readonly targetPorts: readonly number[];
  /** Host side of the interface that has the address. */
  readonly hostName: string;
}

export type ProxySpec = RelayedProxy | NatProxy;
