/** What the parts of the proxy's configuration have in common. */
import type { IngressSettings } from '@incus/api/ingress/settings.js';
import type { Listener } from './listeners.js';
import type { TargetTrust } from './target-trust.js';

export const ROUTES_MAP = 'routes.map';
export const TARGETS_MAP = 'targets.map';
export const DIRECT_MAP = 'direct.map';
export const CERTIFICATE_LIST = 'certificates.list';
export const RELAY_KEY = 'relay.pem';
export const RELAY_PEERS = 'members.pem';
export const SCRIPT = 'wait.lua';
export const LOG_RING = 'requests';

/** The SNI name of connections between members. No route can have it. */
export const RELAY_NAME = '_relay';
/** Follows the visitor's address in the SNI name of a connection that carries passed TLS to a different member. */
export const PASSED_NAME = '_passed';

/** Marks each pass through a further proxy, or through this one again. */
export const HOP_HEADER = 'x-forwarded-relay';
/** A request of the check `request` has the token of its route in it, and from the first proxy on only a mark. */
export const TRIAL_HEADER = 'x-forwarded-trial';

export const CONNECTIONS_MAX = 20_000;
/** For its waiting requests, and for all its new ones while the proxy is half full. */
export const SHARE_OF_PROJECT = 2_500;
export const HOPS_MAX = 8;
/** A route logs this many requests in ten seconds, so that a flood does not push the other routes out of the log. */
export const LOGGED_MAX = 200;

export const LOOPBACK_SUBNETS = ['127.0.0.0/8', '::1/128'];
/** With the range of carrier-grade NAT, which VPNs such as Tailscale use. */
export const PRIVATE_SUBNETS = [
  ...LOOPBACK_SUBNETS,
  ...['10.0.0.0/8', '100.64.0.0/10', '169.254.0.0/16', '172.16.0.0/12', '192.168.0.0/16', 'fc00::/7', 'fe80::/10'],
];

/** The letters in the flags of a route. */
export const FLAGS = {
  passthrough: 't',
  sendsProxy: 'v',
  servesPlain: 'h',
  privateVisitors: 'p',
  localVisitors: 'l',
  /** The script decides on each request. */
  scripted: 'o',
  changesRequest: 'r',
  changesResponse: 'a',
} as const;

/** What the configuration depends on. All else is in the maps. */
export interface ProxyShape {
  readonly listeners: readonly Listener[];
  readonly settings: Omit<IngressSettings, 'addresses' | 'floatingAddress'>;
  /** The addresses of the other members. */
  readonly members: readonly string[];
  /** Connections to the HTTPS port pass a TCP stage first, which reads their name. */
  readonly passesTls: boolean;
  /** Each needs a backend of its own. Only administrators have such targets, so no tenant can cause a reload by them. */
  readonly trusts: ReadonlyMap<string, TargetTrust>;
  /** How many files a worker can open. */
  readonly filesMax: number;
}

export const section = (title: string, lines: readonly string[]): string[] => [title, ...lines.map((line) => `  ${line}`)];

export const since = (version: string, line: string): string[] => [`.if version_atleast(${version})`, line, '.endif'];

/** One line for each, because a line has at most 64 words. An empty list matches nothing. */
export const addressAcl = (name: string, sample: string, subnets: readonly string[]): string[] =>
  subnets.length === 0 ? [`acl ${name} always_false`] : subnets.map((subnet) => `acl ${name} ${sample} -n -m ip ${subnet}`);

export const hasFlag = (flag: keyof typeof FLAGS): string => `{ var(txn.flags) -m sub ${FLAGS[flag]} }`;

export const answer = (status: number, text: string): string =>
  `http-request return status ${status} content-type text/plain string "${text}\\n" hdr cache-control no-store`;

export const UNAVAILABLE = answer(503, 'The service is not available.');

/** Does nothing if the variable is not set. */
export const trackProject = (variable: string): string => `http-request track-sc1 var(${variable}),field(5,|) table projects`;

/**
 * Counts and logs a request. A stream has only three counters, so one key serves both the route and the drain of its target.
 * @param key A sample, as `ADDRESS|PORT|KIND|ID`. The ID of the route is `-` where a different proxy has counted, and for a trial.
 */
export const count = (key: string, condition = ''): string[] =>
  [`http-request track-sc0 ${key} table https`, 'http-request set-log-level notice']
    .map((rule) => (condition === '' ? rule : `${rule} if ${condition}`))
    .concat(`http-request set-log-level silent if { sc0_http_req_rate gt ${LOGGED_MAX} }`);

/** Many servers read `_` in a name as `-`. */
const FORGED_HEADERS = [
  '(x-)?(original-)?forwarded.*',
  '(x|true|x-cluster|fastly)-client-ip',
  'client-ip',
  'cf-connecting-ip',
  'x-(real-ip|original-ur[il]|rewrite-url|(url-)?scheme)',
  'front-end-https',
  'proxy',
]
  .join('|')
  .replaceAll('-', '[-_]');

/** @param client The name of a variable. @param scheme A log format. */
export const forwarding = (client: string, scheme: string): string[] => [
  `http-request del-header '^(${FORGED_HEADERS})$' -m reg`,
  `http-request add-header x-forwarded-for %[var(${client})]`,
  `http-request add-header x-real-ip %[var(${client})]`,
  `http-request add-header x-forwarded-proto ${scheme}`,
  'http-request add-header x-forwarded-host %[req.fhdr(host)]',
];
