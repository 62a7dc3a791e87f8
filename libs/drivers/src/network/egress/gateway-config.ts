/** The files of the gateway's HAProxy. It limits connections and splits HTTP into single requests. The resolver judges and dials them. */
import { globalSection } from '../../haproxy/haproxy.process.js';
import { GATEWAY_PORTS } from '../config/egress-spec.js';
import { RESOLVER_FILES, type ServedGuest } from './gateway-state.js';

export const GUESTS_MAP = 'guests.map';

const CONNECTIONS_MAX = 8_192;
const GUEST_CONNECTIONS_MAX = 256;

const section = (head: string, ...lines: string[]): string[] => [head, ...lines.map((line) => `  ${line}`)];

const arrival = (port: number): string[] => [
  `bind 0.0.0.0:${port}`,
  'tcp-request connection reject unless { src,map_ip(guests.map) -m found }',
  'tcp-request session set-var(sess.guest) src,map_ip(guests.map),field(1,/)',
  'tcp-request session set-var(sess.port) dst_port',
  'tcp-request session track-sc0 var(sess.guest) table guests',
  'tcp-request session track-sc2 src,map_ip(guests.map),field(2,/) table projects',
  'tcp-request session set-var(sess.open) fe_conn(streams)',
  'tcp-request session set-var(sess.open) fe_conn(requests),add(sess.open)',
  `acl is_greedy sc0_conn_cur gt ${GUEST_CONNECTIONS_MAX}`,
  // A project leaves as many connections free as it has.
  `acl is_greedy sc2_conn_cur,add(sess.open) -m int gt ${CONNECTIONS_MAX}`,
];

const toResolver = (socket: string): string => `server resolver unix@/${socket} send-proxy`;

export const GATEWAY_CONFIG = [
  ...globalSection('egress'),
  `  maxconn ${CONNECTIONS_MAX}`,
  ...section(
    'defaults',
    `log 127.0.0.1:${GATEWAY_PORTS.log} len 400 format raw daemon`,
    'log-format "%[var(sess.guest)] %[var(txn.reason)] %[var(sess.port)] %[var(txn.name)]"',
    'timeout connect 10s',
    'timeout client 1h',
    'timeout server 1h',
    'timeout client-fin 1m',
    'option clitcpka',
  ),
  ...section('backend guests', 'stick-table type string len 16 size 64k expire 1s store conn_cur'),
  ...section('backend projects', 'stick-table type string len 16 size 64k expire 1s store conn_cur'),
  ...section(
    'listen streams',
    ...arrival(GATEWAY_PORTS.tcp),
    ...['set-var(txn.name) dst', 'set-var(txn.reason) str(limit)', 'reject if is_greedy', 'set-log-level silent'].map(
      (rule) => `tcp-request content ${rule}`,
    ),
    toResolver(RESOLVER_FILES.streams),
  ),
  ...section(
    'listen requests',
    'mode http',
    ...arrival(GATEWAY_PORTS.http),
    // HTTP rules would wait for a request, and hold the connection until then.
    'tcp-request session reject if is_greedy',
    'option disable-h2-upgrade',
    // The resolver reads only the first request of a connection.
    'option http-server-close',
    'http-reuse never',
    'timeout http-request 30s',
    ...[
      // After an upgrade to HTTP/2, requests could name any host.
      'del-header upgrade if { req.hdr(upgrade) -i -m beg h2 }',
      'set-var(txn.reason) str(no-name)',
      'deny if METH_CONNECT || !{ req.fhdr_cnt(host) eq 1 }',
      // An address that the list allows does not come here. A reply would look as if the server had answered.
      'set-var(txn.name) dst',
      'set-var(txn.reason) str(address)',
      "reject if { req.fhdr(host) -m reg '^[0-9.:]+$' }",
      'set-log-level silent',
    ].map((rule) => `http-request ${rule}`),
    toResolver(RESOLVER_FILES.requests),
  ),
  '',
].join('\n');

export const guestsMap = (guests: readonly ServedGuest[]): string =>
  guests.map(({ id, address, projectId }) => `${address} ${id}/${projectId}\n`).join('');
