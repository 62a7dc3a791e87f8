/** Rewrites the short forms of a file to the long ones, so that files can be merged and each key has one form. */
import { quote } from '@incus/api/values/go-text.js';
import type { YamlValue } from '../yaml-value.js';
import { exactText } from './scalars.js';
import type { Variables } from './variables.js';

type Rewrite = (value: YamlValue) => YamlValue;

const fields =
  (rewrites: Readonly<Record<string, Rewrite>>): Rewrite =>
  (value) =>
    value.isGiven
      ? value.with(value.entries()).map((field, name) => (field.isGiven && Object.hasOwn(rewrites, name) ? rewrites[name]!(field) : field))
      : value;

const eachEntry =
  (rewrite: Rewrite): Rewrite =>
  (value) =>
    value.with(value.entries()).map(rewrite);
const eachItem =
  (rewrite: Rewrite): Rewrite =>
  (value) =>
    value.with(value.items()).map((item) => (item.isGiven ? rewrite(item) : undefined));
const list: Rewrite = (value) => (value.kind === 'scalar' ? value.with(value.text() === '' ? [] : [value.part(value.text())]) : value);

/** From a list of `KEY=VALUE`. A key alone has no value. */
function pairs(value: YamlValue): YamlValue {
  if (value.kind !== 'list') return eachEntry((entry) => (entry.isGiven ? entry.with(exactText(entry)) : entry))(value);
  const entries = value.items().map((item) => {
    const [name = '', ...rest] = item.text().split('=');
    return [name, item.with(rest.length === 0 ? undefined : rest.join('='))] as const;
  });
  return value.with(new Map(entries.filter(([name]) => name !== '')));
}

/** From a list of names. */
const byName =
  (make: Rewrite): Rewrite =>
  (value) =>
    value.kind === 'list' ? value.with(new Map(value.items().map((item) => [item.text(), make(item)]))) : value;

const shortAs =
  (parse: Rewrite): Rewrite =>
  (value) =>
    value.kind === 'map' ? value : parse(value);

const PORT = /^(?:(?:(\[[^\]]+\]|[^/]*?):)?([\d-]*):)?([\d-]+)(?:\/(\w+))?$/;

function port(value: YamlValue): YamlValue {
  const [, address, published, target, protocol] = PORT.exec(value.text()) ?? value.fail('expected [[ADDRESS:]HOST_PORT:]PORT[/PROTOCOL]');
  return value.withFields({ host_ip: address?.replace(/^\[|\]$/g, ''), published, target, protocol });
}

const PROPAGATION = /^r?(private|shared|slave)$/;
/** `z` and `Z` are for SELinux, the last three for macOS. Compose ignores `roz` and `rwz`, which Zabbix publishes. */
const MOUNT_OPTIONS = ['ro', 'rw', 'nocopy', 'z', 'Z', 'roz', 'rwz', 'cached', 'delegated', 'consistent'];

function mount(value: YamlValue): YamlValue {
  // The colon of a Windows drive separates nothing. Unlike `C:/dir:/data`, `c:/data:ro` names a volume.
  const [source = '', target, text = '', ...rest] = value.text().split(/(?<!^[A-Za-z](?=:\\|:\/[^:]*:\/)):/);
  if (source === '' || target === '' || rest.length > 0) value.fail(`expected [SOURCE:]PATH[:OPTIONS], not ${quote(value.text())}`);
  if (target === undefined) return value.withFields({ type: 'volume', target: source });
  const options = text.split(',').filter((option) => option !== '');
  const unknown = options.find((option) => !MOUNT_OPTIONS.includes(option) && !PROPAGATION.test(option));
  if (unknown !== undefined) value.fail(`the option ${quote(unknown)} is not supported`);
  const common = { source, target, read_only: String(options.includes('ro')) };
  return /^([./~]|[A-Za-z]:[/\\])/.test(source)
    ? value.withFields({
        type: 'bind',
        ...common,
        bind: value.withFields({ propagation: options.find((option) => PROPAGATION.test(option)) }),
      })
    : value.withFields({ type: 'volume', ...common, volume: value.withFields({ nocopy: String(options.includes('nocopy')) }) });
}

function device(value: YamlValue): YamlValue {
  const [source, second, third, ...rest] = value.text().split(':');
  if (rest.length > 0) value.fail('expected HOST_PATH[:PATH[:PERMISSIONS]]');
  const hasNoTarget = third === undefined && /^[rwm]+$/.test(second ?? '');
  return value.withFields(hasNoTarget ? { source, permissions: second } : { source, target: second, permissions: third });
}

/** A list of `NAME=ADDRESS`. */
function hosts(value: YamlValue): YamlValue {
  const line = (at: YamlValue, name: string, address: string): YamlValue => at.part(`${name}=${address.replace(/^\[|\]$/g, '')}`);
  if (value.kind === 'map')
    return value.with(
      [...value.entries()].flatMap(([name, entry]) =>
        list(entry)
          .texts()
          .map((address) => line(entry, name, address)),
      ),
    );
  return eachItem((item) => {
    const [, name, address] =
      /^([^=]+)=(.+)$/.exec(item.text()) ?? /^([^:]+):(.+)$/.exec(item.text()) ?? item.fail('expected NAME=ADDRESS');
    return line(item, name!, address!);
  })(value);
}

const granted = eachItem(shortAs((value) => value.withFields({ source: value.text() })));

/** A name alone gets the value of that variable. */
const assignments =
  (variables: Variables): Rewrite =>
  (value) =>
    pairs(value).map((entry, name) => (entry.isGiven ? entry : entry.with(variables.get(name))));

function build(value: YamlValue, variables: Variables): YamlValue {
  if (value.isPlain && /^(true|false)$/.test(value.text())) value.fail('name a directory, or remove the key');
  if (value.kind !== 'map') return value.withFields({ context: value.text() });
  return fields({
    args: assignments(variables),
    labels: pairs,
    additional_contexts: pairs,
    extra_hosts: hosts,
    secrets: granted,
    ssh: (keys) => pairs(list(keys)),
  })(value);
}

const service = (variables: Variables): Rewrite =>
  fields({
    ...{ labels: pairs, annotations: pairs, sysctls: pairs, dns: list, dns_search: list, dns_opt: list, tmpfs: list, label_file: list },
    ...{ ports: eachItem(shortAs(port)), volumes: eachItem(shortAs(mount)), devices: eachItem(shortAs(device)) },
    ...{ secrets: granted, configs: granted, extra_hosts: hosts },
    environment: assignments(variables),
    build: (value) => build(value, variables),
    env_file: (value) => eachItem(shortAs((item) => item.withFields({ path: item.text() })))(list(value)),
    extends: shortAs((value) => value.withFields({ service: value.text() })),
    depends_on: byName((item) => item.withFields({ condition: 'service_started' })),
    networks: byName((item) => item.with(undefined)),
  });

/** Old files write `external: {name: NAME}`. */
function resource(value: YamlValue): YamlValue {
  const [labelled, external] = [fields({ labels: pairs })(value), value.get('external')];
  if (external.kind !== 'map') return labelled;
  return labelled.withFields({ name: external.get('name'), ...Object.fromEntries(labelled.entries()), external: 'true' });
}

/** A secret or config from a variable gets its value as `content`. */
const fileResource =
  (variables: Variables): Rewrite =>
  (value) => {
    const content = value.get('environment').isGiven ? variables.get(value.get('environment').text()) : undefined;
    return resource(content === undefined ? value : value.withFields({ ...Object.fromEntries(value.entries()), content }));
  };

export const withLongForms = (root: YamlValue, variables: Variables): YamlValue =>
  fields({
    services: eachEntry(service(variables)),
    include: eachItem((item) => fields({ path: list, env_file: list })(shortAs((path) => path.withFields({ path }))(item))),
    ...{ volumes: eachEntry(resource), networks: eachEntry(resource) },
    ...{ secrets: eachEntry(fileResource(variables)), configs: eachEntry(fileResource(variables)) },
  })(root);
