/** The proxy's configuration, valid from HAProxy 2.4 on. It has no text of users: routes are in the maps of `route-maps.ts`. */
import { globalSection } from '../haproxy.process.js';
import { BACKEND_SECTIONS, verifiedSection } from './backend-sections.js';
import { CERTIFICATE_LIST, CONNECTIONS_MAX, LOG_RING, type ProxyShape, SCRIPT, section, since } from './config-words.js';
import { connectionRules, SOURCES_TABLE } from './connection-rules.js';
import { addressBind, socketBind } from './listeners.js';
import { passingSections } from './passing-sections.js';
import { LOG_BYTES, REQUEST_LOG_FORMAT } from './request-log.js';
import { requestRules } from './request-rules.js';

const TLS = `ssl crt-list ${CERTIFICATE_LIST} strict-sni alpn h2,http/1.1`;

/** Room for the headers that the proxy and a route add. */
const REWRITE_BYTES = 5 * 1024;
/** An upload by HTTP/2 gets this much in each round trip. It costs no memory: TCP holds back what a backend does not take. */
const WINDOW_BYTES = 16 * 1024 ** 2;

const globals = ({ passesTls }: ProxyShape): string[] => [
  `maxconn ${CONNECTIONS_MAX * (passesTls ? 2 : 1)}`,
  'no strict-limits',
  'hard-stop-after 24h',
  'ssl-default-bind-options ssl-min-ver TLSv1.2',
  'ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20',
  'ssl-load-extra-files none',
  // Cookies of single sign-on outgrow the defaults, and in HTTP/2 each cookie is a header.
  `tune.bufsize ${31 * 1024 + REWRITE_BYTES}`,
  `tune.maxrewrite ${REWRITE_BYTES}`,
  'tune.http.maxhdr 256',
  `tune.h2.initial-window-size ${WINDOW_BYTES}`,
  ...since('3.2', 'tune.lua.bool-sample-conversion normal'),
  `lua-load ${SCRIPT}`,
];

const DEFAULTS = [
  'mode http',
  ...since('2.6', 'option idle-close-on-response'),
  // A client that has gone frees its backend. Only in the defaults does it also keep the frontend reading.
  'option abortonclose',
  'option tcpka',
  ...['clitcpka', 'srvtcpka'].flatMap((side) => [`${side}-idle 30s`, `${side}-intvl 10s`]),
  // A request that was sent may have had its effect.
  'retry-on conn-failure',
  'timeout connect 2s',
  'timeout http-request 30s',
  'timeout http-keep-alive 2m',
  'timeout client 5m',
  'timeout client-fin 30s',
  'timeout server 1h',
  'timeout tunnel 24h',
];

function webBinds({ listeners, passesTls }: ProxyShape): string[] {
  const secure = passesTls ? ['https', 'relay'].map(socketBind) : listeners.filter(({ role }) => role !== 'http').map(addressBind);
  return [
    ...listeners.filter(({ role }) => role === 'http').map(addressBind),
    ...secure.map((bind) => `${bind} ${TLS}`),
    socketBind('retry'),
  ];
}

export const ingressConfig = (shape: ProxyShape): string =>
  [
    ...globalSection('ingress'),
    ...globals(shape).map((line) => `  ${line}`),
    ...section(`ring ${LOG_RING}`, ['format raw', 'maxlen 1024', `size ${LOG_BYTES}`]),
    ...section('defaults', DEFAULTS),
    ...section('frontend https', [
      ...webBinds(shape),
      // Only the rules raise a request to this level.
      `log ring@${LOG_RING} len 1024 format raw local0 notice`,
      `log-format '${REQUEST_LOG_FORMAT}'`,
      'stick-table type string len 128 size 1m store http_req_cnt,http_req_rate(10s),http_err_cnt,http_fail_cnt,gpc0,conn_cur,bytes_in_cnt,bytes_out_cnt',
      ...connectionRules(shape),
      ...requestRules(shape),
    ]),
    ...BACKEND_SECTIONS,
    ...[...shape.trusts].flatMap(([id, trust]) => verifiedSection(id, trust)),
    ...section('backend sources', [SOURCES_TABLE]),
    ...(shape.passesTls ? passingSections(shape) : []),
    '',
  ].join('\n');
