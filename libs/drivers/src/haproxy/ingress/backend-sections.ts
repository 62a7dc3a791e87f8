/** How the proxy connects for a request. Each server takes its address from the request. */
import { ANY_NAME } from '@incus/api/ingress/route-options.js';
import {
  answer,
  CONNECTIONS_MAX,
  count,
  forwarding,
  hasFlag,
  HOP_HEADER,
  HOPS_MAX,
  RELAY_KEY,
  RELAY_NAME,
  RELAY_PEERS,
  section,
  SHARE_OF_PROJECT,
  trackProject,
  UNAVAILABLE,
  since,
} from './config-words.js';
import { type TargetTrust, trustFile } from './target-trust.js';

/** A request whose target accepts no connection enters the proxy again here. */
const RETRY_SOCKET = 'retry.sock';

const BACKENDS = ['direct', 'instances', 'members', 'members-h2', 'shared-instances', 'shared-members'];

/** They come last: in HAProxy 2.4 the streams of an HTTP/2 connection share their destination, so nothing may wait after them. */
const connect = (...more: string[]): string[] => [
  'http-request set-dst var(txn.to),field(1,|)',
  'http-request set-dst-port var(txn.to),field(2,|)',
  ...more,
  `http-request allow if { be_conn le ${Math.floor(CONNECTIONS_MAX / 2 / BACKENDS.length)} }`,
  'http-request set-var(txn.open) int(0)',
  ...BACKENDS.map((name) => `http-request set-var(txn.open) be_conn(${name}),add(txn.open)`),
  `http-request allow if { var(txn.open) -m int le ${CONNECTIONS_MAX / 2} }`,
  trackProject('txn.route'),
  trackProject('txn.to'),
  `${answer(503, 'The service has too many open requests.')} if { sc1_conn_cur gt ${SHARE_OF_PROJECT} }`,
];

const PLAIN_SERVER = 'server target 0.0.0.0:0';
const H2C_SERVER = 'server h2c 0.0.0.0:0 proto h2';

/** For instances and the member itself. No one else can take their addresses. */
const UNVERIFIED = 'ssl verify none sni var(txn.host)';

const TO_INSTANCE = [
  ...connect(`http-request set-dst-port var(txn.route),field(8,|) if ${hasFlag('passthrough')}`),
  ...['https', 'h2c', 'h2'].map((name) => `use-server ${name} if { var(txn.route),field(7,|) -m str ${name} }`),
  'use-server target if TRUE',
  PLAIN_SERVER,
  `server https 0.0.0.0:0 ${UNVERIFIED} alpn http/1.1`,
  ...['.if version_atleast(2.5)', `${H2C_SERVER} ws h1`, '.else', H2C_SERVER, '.endif'],
  `server h2 0.0.0.0:0 ${UNVERIFIED} alpn h2,http/1.1`,
];

const toMember = (protocols: string): string[] => [
  `${UNAVAILABLE} if { req.hdr_cnt(${HOP_HEADER}) ge ${HOPS_MAX} }`,
  ...connect(),
  `${PLAIN_SERVER} ssl crt ${RELAY_KEY} ca-file ${RELAY_PEERS} verify required sni str(${RELAY_NAME}) alpn ${protocols} tcp-ut 60s`,
];

const TO_MEMBER = [
  'http-reuse always',
  // When an instance closes an idle connection too late, its proxy closes ours, and expects us to repeat the request as a browser would.
  'retry-on conn-failure empty-response',
  'http-request disable-l7-retry unless METH_GET',
  ...toMember('http/1.1'),
];

/** HAProxy retries only at a server of the backend, and at once only with `roundrobin`. The PROXY header names the failed address. */
const OR_TO_SIBLING = [
  'balance roundrobin',
  'option redispatch 1',
  'use-server target if TRUE',
  `server retry unix@/${RETRY_SOCKET} send-proxy-v2 pool-max-conn 0`,
];

/** HAProxy compares the certificate with the name that it has sent, and without one with none. Since 3.3 it sends one by default. */
export function verifiedSection(id: string, { name }: TargetTrust): string[] {
  const sni = name === ANY_NAME ? '' : ` sni ${name === '' ? 'var(txn.host)' : `str(${name})`}`;
  const verified = `0.0.0.0:0 ssl verify required ca-file ${trustFile(id)} no-ssl-reuse${sni}`;
  return section(`backend verified-${id}`, [
    'retries 1',
    ...connect(),
    ...(name === ANY_NAME ? since('3.3', 'default-server no-sni-auto') : []),
    'use-server h2 if { var(txn.route),field(7,|) -m str h2 }',
    'use-server https if TRUE',
    `server https ${verified} alpn http/1.1`,
    `server h2 ${verified} alpn h2,http/1.1`,
  ]);
}

export const BACKEND_SECTIONS = [
  ...section('backend direct', ['retries 15', ...count('var(txn.to)'), ...forwarding('sess.client', 'https'), ...connect(), PLAIN_SERVER]),
  ...section('backend instances', ['retries 15', ...TO_INSTANCE]),
  // A trial is to show a closed port at once.
  ...section('backend tried', ['retries 0', ...TO_INSTANCE]),
  ...section('backend members', ['retries 4', ...TO_MEMBER]),
  // gRPC needs HTTP/2 all the way. Visitors share no such connection, because a slow one would hold up the others.
  ...section('backend members-h2', ['retries 4', ...toMember('h2,http/1.1')]),
  ...section('backend shared-instances', [...connect(), PLAIN_SERVER, ...OR_TO_SIBLING]),
  ...section('backend shared-members', [...TO_MEMBER, ...OR_TO_SIBLING]),
  ...section('backend unavailable', [UNAVAILABLE]),
  ...section('backend projects', ['stick-table type integer size 100k expire 1m store conn_cur']),
];
