/** Which services of a stack use which, as far as their settings show it. */
import { coversHost, routesOf } from '@incus/api/ingress/route-config.js';
import type { ApplyObject } from '@incus/api/server/apply.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { listItems } from '@incus/api/values/go-text.js';
import { serviceNameOf } from '../../../projects/stacks/stack-layout.js';
import type { Service } from '../../../projects/stacks/stack-services.js';
import { withDependents } from './dependencies.js';

/** A service with what it has before and after an update. */
export interface ServiceNode {
  readonly name: string;
  /** With the services that its variables, its command or its health check name as hosts. */
  readonly depends_on: readonly string[];
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
}

const COMMAND_KEYS = ['oci.entrypoint', 'oci.command', 'healthcheck.command'];
/** As in `postgres://db`, `user@db`, `host=db`, `-h db` and `db:5432`. */
const HOST = /(?:\/\/(?:[^\s/@]*@)?|@|\b(?:host|server)[= ]|\s-h ?)([a-z\d_.-]+)|([a-z\d_.-]+):\d/g;
const HOST_VARIABLE = /HOST|SERVER|ADDR|ENDPOINT/i;

const hostsIn = (text: string): string[] => [...text.toLowerCase().matchAll(HOST)].map(([, inUrl, withPort]) => inUrl ?? withPort ?? '');

const variablesOf = (config: ConfigMap): [string, string][] => Object.entries(config).filter(([key]) => key.startsWith('environment.'));

const hostsOf = (config: ConfigMap): string[] => [
  ...COMMAND_KEYS.flatMap((key) => hostsIn(config[key] ?? '')),
  ...variablesOf(config).flatMap(([key, value]) => [...hostsIn(value), ...(HOST_VARIABLE.test(key) ? listItems(value) : [])]),
];

function namesOf(node: ServiceNode, seenFrom: ServiceNode): string[] {
  const resolved = listItems(seenFrom.config['oci.dns.names']).flatMap((entry) => (entry.endsWith(`=${node.name}`) ? entry : []));
  const aliases = Object.values(node.devices).flatMap((device) => listItems(device['dns.aliases']));
  return [node.name, serviceNameOf(node), ...aliases, ...resolved.map((entry) => entry.replace(/=.*/, ''))];
}

/** @param wanted The instances of the files. */
export function serviceGraph(services: readonly Service[], wanted: readonly ApplyObject[]): ServiceNode[] {
  const names = new Set([...services.map(({ object }) => object.name), ...wanted.map(({ name }) => name)]);
  const declared = [...names].map((name): ServiceNode => {
    const present = services.find(({ object }) => object.name === name);
    const later = wanted.find((one) => one.name === name);
    return {
      name,
      depends_on: [...(present?.object.depends_on ?? []), ...(later?.depends_on ?? [])],
      config: { ...present?.instance.expandedConfig, ...later?.config },
      devices: { ...present?.instance.expandedDevices, ...later?.devices },
    };
  });
  return declared.map((node) => {
    const hosts = hostsOf(node.config);
    // Services often share one file of variables, so a name does not turn `depends_on` around.
    const users = withDependents(declared, [node.name]);
    const named = declared.filter((other) => !users.includes(other.name) && namesOf(other, node).some((name) => hosts.includes(name)));
    return { ...node, depends_on: [...node.depends_on, ...named.map(({ name }) => name)] };
  });
}

/** Whether a health check, or a service that depends on this one, calls it through one of its routes. */
export function needsOwnRoute(graph: readonly ServiceNode[], { name, config }: ServiceNode): boolean {
  const routes = routesOf(config);
  const users = withDependents(graph, [name]);
  const checks = graph.map((node) => node.config['healthcheck.command'] ?? '');
  // A variable that the service has too is its public address, which its workers put into links.
  const variables = graph
    .filter((node) => users.includes(node.name))
    .flatMap((node) => variablesOf(node.config))
    .flatMap(([key, value]) => (config[key] === value ? [] : value));
  const urls = [...checks, ...variables].flatMap((text) => text.match(/\/\/\S+/g) ?? []);
  return urls.flatMap(hostsIn).some((host) => routes.some((route) => coversHost(route.host, host)));
}
