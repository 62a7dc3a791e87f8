/** Every HTTP client of the daemon is made here, for the server or for a project. `tools/source-rules.test.ts` keeps it so. */
import { grantsOf, isClosedProject, REACH_KEY } from '@incus/api/projects/project-reach.js';
import { IMAGE_SERVERS, imageServerAllowed, limitsImageServers, listed } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { Fault } from '@incus/base/fault.js';
import { parseHostPort, splitHostPort } from '@incus/base/host-port.js';
import { withCheckingProxy } from '@incus/client/web/checking-proxy.js';
import { type ProxySettings, withEnvironment } from '@incus/client/web/proxy.js';
import { ServiceClient } from '@incus/client/web/service-client.js';
import { WebClient, type WebOptions } from '@incus/client/web/web-client.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { restrictedBy } from '@incus/api/projects/project-remedies.js';
import { contains, parseIp, parseSubnet } from '@incus/drivers/network/addresses/ip-address.js';
import { internalAddresses } from './internal-addresses.js';
import { VERSION } from './version.js';

const USER_AGENT = `Incus ${VERSION}`;

/** `core.proxy_*`. For keys that are unset, the web client falls back to the environment. */
export function configuredProxies(store: Store): ProxySettings {
  const config = globalConfigNow(store);
  return {
    http: config.text('core.proxy_http'),
    https: config.text('core.proxy_https'),
    ignoreHosts: config.text('core.proxy_ignore_hosts'),
  };
}

/** The daemon calls every outside service with such a client. @param authority PEM of CAs that replace those of the system. */
export const serviceClient = (store: Store, authority = ''): ServiceClient =>
  new ServiceClient({ authority, userAgent: USER_AGENT, proxies: () => configuredProxies(store) });

/** For downloads from an address in the server's own configuration. */
export const serverWeb = (store: Store): WebClient => new WebClient({ proxies: configuredProxies(store), userAgent: USER_AGENT });

/** @throws Fault `forbidden` for a server that is not in `restricted.images.servers` */
export function requireImageServer(view: View, project: string, url: string): void {
  const host = URL.canParse(url) ? new URL(url).host : url;
  if (!imageServerAllowed(getProject(view, project).config, host))
    throw new Fault(
      'forbidden',
      `Image server ${quote(host)} isn't allowed in this project: add it to restricted.images.servers`,
      restrictedBy(project, ['restricted.images.servers']),
    );
}

/** For addresses that a user names. Each connection must be allowed in all of the projects. @throws Error for an invalid certificate */
export function projectWeb(
  store: Store,
  projects: readonly [string, ...string[]],
  options: Pick<WebOptions, 'certificate' | 'allowsTls12' | 'silenceMs'> = {},
): WebClient {
  const configs = (): ConfigMap[] => store.readNow((view) => projects.map((project) => getProject(view, project).config));
  const admit = ({ href }: URL): void => store.readNow((view) => projects.forEach((project) => requireImageServer(view, project, href)));
  const admitAddress = (url: URL, address: string, port: number): void => {
    const index = configs().findIndex((config) => !namesServer(config, url.host) && !mayReach(store, config, address, port));
    if (index >= 0) throw notPublic(projects[index] ?? '', url.host);
  };
  const checks = configs().some(isClosedProject) ? { admit, admitAddress } : { admit };
  return new WebClient({ ...options, proxies: configuredProxies(store), userAgent: USER_AGENT, ...checks });
}

/** A wildcard is no such grant: anybody may be able to get a name below it. */
const namesServer = (project: ConfigMap, host: string): boolean =>
  listed(project, IMAGE_SERVERS).some((entry) => entry.toLowerCase() === host);

function mayReach(store: Store, project: ConfigMap, text: string, port: number): boolean {
  const address = parseIp(text);
  if (!isClosedProject(project)) return true;
  if (address === undefined) return false;
  const isIn = (subnet: string): boolean => [parseSubnet(subnet)].some((parsed) => parsed !== undefined && contains(parsed, address));
  return !internalAddresses(store).some(isIn) || grantsOf(project).some((grant) => (grant.port ?? port) === port && isIn(grant.addresses));
}

/** It does not say what a name resolves to. */
const notPublic = (project: string, host: string): Fault =>
  new Fault(
    'forbidden',
    `Server ${quote(host)} has no public address, so this project cannot use it. An administrator can add its address to ${REACH_KEY}`,
    restrictedBy(project, [REACH_KEY]),
  );

/** Go programs ask no proxy for these. */
const isLoopback = (host: string): boolean => /^(localhost|127\..*|::1)$/i.test(splitHostPort(host).host);

export interface ProjectProxies extends ProxySettings {
  /** The program must be kept from all other connections. */
  readonly isOnlyWay?: boolean;
}

/** Runs a child program that connects to `host` for a project, with the proxies that it must use. @throws Fault `forbidden` */
export async function withProjectProxies<T>(
  store: Store,
  project: string,
  host: string,
  work: (proxies: ProjectProxies) => Promise<T>,
): Promise<T> {
  const { config } = store.readNow((view) => getProject(view, project));
  if (!limitsImageServers(config) && !isClosedProject(config)) return work(withEnvironment(configuredProxies(store), process.env));
  const { host: name, port } = parseHostPort(host, 443);
  const isLocal = isLoopback(host);
  if (isLocal && !namesServer(config, host) && !mayReach(store, config, name.replace(/^localhost$/i, '127.0.0.1'), port))
    throw notPublic(project, host);
  return withCheckingProxy(projectWeb(store, [project]), (url) => work({ http: url, https: url, ignoreHosts: '', isOnlyWay: !isLocal }));
}
