/** A proxy whose connections pass through a relay process, which exits with the instance. */
export interface RelayedProxy {
  readonly kind: 'relay';
  readonly device: string;
  /** Which side listens. */
  readonly bind: 'host' | 'instance';
  /** As configured: `tcp:127.0.0.1:80-85`, `unix:@name`. */
  readonly listen: string;
  readonly connect: string;
  /** Arguments of `incus-sidecar proxy`, such as `uid=1000` or `proxy-protocol`. */
  readonly options: readonly string[];
}

/** A proxy that the kernel implements by destination NAT. */
export interface NatProxy {
  readonly kind: 'nat';
  readonly device: string;
  readonly protocol: 'tcp' | 'udp';
  readonly family: 4 | 6;
  readonly listenAddress: string;
  readonly listenPorts: readonly number[];
  /** A fixed address of the instance. */
  readonly targetAddress: string;
  /** Either one port, or one for each listen port. */
  readonly targetPorts: readonly number[];
  /** Host side of the interface that has the address. */
  readonly hostName: string;
  /** Leaves the host and the guests of its networks to a relay on the same ports. */
  readonly isOutsideOnly?: true;
}

export type ProxySpec = RelayedProxy | NatProxy;
