/** Turns the `build` of a service into the arguments that docker, podman and buildah have in common. */
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { quote } from '@incus/api/values/go-text.js';
import { isSet, requireKnownKeys } from '@incus/client/compose/translate/known-keys.js';
import type { YamlValue } from '@incus/client/compose/yaml-value.js';
import { localFiles } from '../compose/local-files.js';

/** Each value, item or entry of these keys becomes one option. */
const OPTIONS = {
  target: '--target',
  network: '--network',
  shm_size: '--shm-size',
  args: '--build-arg',
  cache_from: '--cache-from',
  cache_to: '--cache-to',
  tags: '-t',
};
const SWITCHES = { no_cache: '--no-cache', pull: '--pull' };
const OTHER_KEYS = [
  'context',
  'dockerfile',
  'dockerfile_inline',
  'additional_contexts',
  'extra_hosts',
  'labels',
  'ssh',
  'secrets',
  'platforms',
];

export interface BuildPlace {
  /** The `secrets` of the Compose file. */
  readonly secrets: YamlValue | undefined;
  /** A private directory, for what the file has inline. */
  readonly scratch: string;
}

const isUrl = (text: string): boolean => /^([\w-]+:\/\/|git@)/.test(text);

const locationOf = (value: YamlValue): string => (isUrl(value.text()) ? value.text() : localFiles().resolve(value.directory, value.text()));

export const contextOf = (build: YamlValue): string => locationOf(build.get('context'));

function wordsOf(value: YamlValue): string[] {
  if (value.kind === 'map') return [...value.entries()].flatMap(([name, entry]) => (entry.isGiven ? [`${name}=${entry.text()}`] : []));
  return value.kind === 'list' ? value.texts() : [value.text()].filter((text) => text !== '');
}

/** @throws Error that names the file and the line */
export function buildArguments(build: YamlValue, place: BuildPlace): string[] {
  requireKnownKeys(build, [...Object.keys(OPTIONS), ...Object.keys(SWITCHES), ...OTHER_KEYS]);
  const contexts = [...build.get('additional_contexts').entries()];
  return [
    ...dockerfileOption(build, place),
    ...Object.entries(OPTIONS).flatMap(([key, option]) => wordsOf(build.get(key)).flatMap((word) => [option, word])),
    ...Object.entries(SWITCHES).flatMap(([key, option]) => (build.get(key).flag() ? [option] : [])),
    ...wordsOf(build.get('extra_hosts')).flatMap((host) => ['--add-host', host.replace('=', ':')]),
    ...contexts.flatMap(([name, value]) => ['--build-context', `${name}=${furtherContext(value)}`]),
    ...Object.entries(build.get('labels').textMap()).flatMap(([name, text]) => ['--label', `${name}=${text}`]),
    ...[...build.get('ssh').entries()].flatMap(([id, key]) => ['--ssh', key.text() === '' ? id : `${id}=${locationOf(key)}`]),
    ...secretOptions(build.get('secrets'), place),
    contextOf(build),
  ];
}

function furtherContext(value: YamlValue): string {
  if (value.text().startsWith('service:')) value.fail('a service cannot be a context. Name its image with docker-image://NAME');
  return locationOf(value);
}

function dockerfileOption(build: YamlValue, { scratch }: BuildPlace): string[] {
  const context = contextOf(build);
  const named = build.get('dockerfile');
  const inline = build.get('dockerfile_inline');
  if (!isUrl(context) && !existsSync(context)) build.fail(`the directory ${context} does not exist`);
  if (isSet(inline)) {
    if (isSet(named)) inline.fail('it cannot be combined with "dockerfile". Remove one');
    writeFileSync(join(scratch, 'Dockerfile'), inline.text());
    return ['-f', join(scratch, 'Dockerfile')];
  }
  if (isUrl(context)) return isSet(named) ? ['-f', named.text()] : [];
  const paths = (isSet(named) ? [named.text()] : ['Dockerfile', 'dockerfile', 'Containerfile']).map((name) =>
    localFiles().resolve(context, name),
  );
  return ['-f', paths.find((path) => existsSync(path)) ?? build.fail(`the file ${paths[0]} does not exist`)];
}

function secretOptions(granted: YamlValue, { secrets, scratch }: BuildPlace): string[] {
  return granted.items().flatMap((item, index) => {
    const name = item.get('source').text();
    const secret = secrets?.entries().get(name) ?? item.fail(`${quote(name)} is not listed under "secrets"`);
    const option = (path: string): string[] => ['--secret', `id=${item.get('target').text() || name},src=${path}`];
    if (isSet(secret.get('file'))) return option(locationOf(secret.get('file')));
    if (!secret.get('content').isGiven) secret.fail('it needs a file, or a variable that is set');
    const path = join(scratch, `secret-${index}`);
    writeFileSync(path, secret.get('content').text(), { mode: 0o600 });
    return option(path);
  });
}
