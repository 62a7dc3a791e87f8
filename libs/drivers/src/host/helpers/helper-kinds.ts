export interface HelperKind {
  /** The program, and its first argument if that tells it from other kinds. */
  readonly command: string;
  /** It ends with its owner, so all but those of the daemon outlive the daemon. */
  readonly owner: 'daemon' | 'member' | 'network' | 'container' | 'VM';
  /** What stops working without it. */
  readonly serves: string;
  /** `always`: after its exit, and after an upgrade of its program. `on exit`: a replacement would interrupt its work. */
  readonly restart: 'always' | 'on exit' | 'never';
  /** The program enters it by itself, unless its start has a `Confinement`. */
  readonly sandbox: 'none' | 'own user' | 'own user, chroot' | 'own namespaces' | 'namespaces of the guest' | 'no capabilities';
  /** The first pause before a restart. */
  readonly pauseMs?: number;
}

export const SIDECAR = 'incus-sidecar';

/** Every kind of process that the supervisor keeps. `test/release/helpers.test.ts` kills each of them. */
export const HELPER_KINDS = {
  broker: { command: `${SIDECAR} broker`, owner: 'daemon', serves: 'fast starts', restart: 'on exit', sandbox: 'none', pauseMs: 1_000 },
  agent: { command: `${SIDECAR} agent`, owner: 'daemon', serves: 'the watch on processes', restart: 'on exit', sandbox: 'none' },
  monitor: { command: `${SIDECAR} monitor`, owner: 'daemon', serves: 'repairs of the host', restart: 'on exit', sandbox: 'none' },
  syslog: { command: `${SIDECAR} datagrams`, owner: 'daemon', serves: 'the syslog socket', restart: 'on exit', sandbox: 'none' },
  floating: { command: `${SIDECAR} floating`, owner: 'daemon', serves: 'floating addresses', restart: 'on exit', sandbox: 'none' },
  s3: { command: 'node incusd-s3.cjs', owner: 'daemon', serves: 'the S3 server', restart: 'on exit', sandbox: 'own namespaces' },
  ingress: { command: 'haproxy', owner: 'member', serves: 'routes', restart: 'always', sandbox: 'own user, chroot' },
  egress: { command: 'haproxy', owner: 'member', serves: 'egress by name', restart: 'always', sandbox: 'own user, chroot' },
  resolver: { command: 'node incusd-resolver.cjs', owner: 'member', serves: 'egress lists', restart: 'on exit', sandbox: 'own user' },
  wireguard: { command: 'wireguard-go', owner: 'member', serves: 'encrypted tunnels', restart: 'on exit', sandbox: 'none' },
  dnsmasq: { command: 'dnsmasq', owner: 'network', serves: 'DHCP and DNS', restart: 'always', sandbox: 'own user' },
  dhcp: { command: `${SIDECAR} dhcp`, owner: 'container', serves: 'DHCP and DNS', restart: 'always', sandbox: 'namespaces of the guest' },
  stamps: { command: `${SIDECAR} stamps`, owner: 'container', serves: 'times of output', restart: 'always', sandbox: 'none' },
  relay: { command: `${SIDECAR} proxy`, owner: 'container', serves: 'the proxy', restart: 'on exit', sandbox: 'namespaces of the guest' },
  intercept: { command: `${SIDECAR} intercept`, owner: 'container', serves: 'intercepted calls', restart: 'on exit', sandbox: 'none' },
  output: { command: `${SIDECAR} output`, owner: 'container', serves: 'the output log', restart: 'never', sandbox: 'none' },
  lxcfs: { command: 'lxcfs', owner: 'container', serves: 'files in /proc', restart: 'never', sandbox: 'none' },
  vsock: { command: `${SIDECAR} vsock`, owner: 'VM', serves: 'exec and file transfers', restart: 'on exit', sandbox: 'no capabilities' },
  virtiofsd: { command: 'virtiofsd', owner: 'VM', serves: 'the shared directory', restart: 'never', sandbox: 'own namespaces' },
  swtpm: { command: 'swtpm', owner: 'VM', serves: 'the TPM', restart: 'never', sandbox: 'own user' },
} as const satisfies Readonly<Record<string, HelperKind>>;

export type HelperKindName = keyof typeof HELPER_KINDS;
