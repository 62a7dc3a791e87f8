import { messageOf } from '@incus/base/fault.js';
import type { ApplyObject } from '@incus/api/server/apply.js';
import { ARCHITECTURES } from '@incus/api/values/architecture.js';
import { quote } from '@incus/api/values/go-text.js';
import { findImported } from '@incus/api/images/imported-images.js';
import type { InstanceSource } from '@incus/api/instances/instance.js';
import type { YamlValue } from '../yaml-value.js';
import { oneOf } from './known-keys.js';
import { servicesOf, type Stack } from './stack.js';

export const importedSource = (fingerprint: string): InstanceSource => ({
  type: 'image',
  fingerprint,
  certificate: '',
  allow_inconsistent: false,
});

function pullOf(policy: YamlValue): ApplyObject['pull'] {
  // Asking at every apply is at least as often.
  if (/^(always|refresh|daily|weekly|every_\w+)$/.test(policy.text())) return 'always';
  return oneOf(policy, ['always', 'never', 'missing', 'if_not_present', 'build']) === 'never' ? 'never' : '';
}

function architectureOf(platform: YamlValue): string {
  if (['', 'linux'].includes(platform.text())) return '';
  const [name = '', variant = 'v7'] = platform
    .text()
    .replace(/^linux\//, '')
    .split('/');
  const wanted = name === 'arm' ? `arm${variant}l` : name;
  const found = ARCHITECTURES.find((one) => one.name === wanted || one.aliases.includes(wanted));
  return found?.name ?? platform.fail(`${quote(platform.text())} is not supported. Name a platform of Linux, such as linux/amd64`);
}

/** @returns Without a source if the client has to build the image. */
export async function imageOf(service: YamlValue, stack: Stack): Promise<Pick<ApplyObject, 'image' | 'source' | 'pull' | 'architecture'>> {
  const { server, files } = stack;
  const named = service.get('image');
  const build = service.get('build');
  const policy = service.get('pull_policy');
  if (!build.isGiven && named.text() === '') service.fail('the service has no image');
  if (!build.isGiven && policy.text() === 'build') policy.fail('the service has no "build"');
  const key = [...servicesOf(stack)].find(([, other]) => other === service)?.[0];
  const image = named.text() || `${stack.name}-${key}`.toLowerCase();
  const common = { image, architecture: architectureOf(service.get('platform')) };
  const pull = pullOf(policy);
  const isOnlyBuilt = named.text() === '' || policy.text() === 'build';
  const imported = isOnlyBuilt || pull !== 'always' ? findImported(server.images ?? [], image) : undefined;
  if (imported !== undefined) return { ...common, pull: '', source: importedSource(imported.fingerprint) };
  if (build.isGiven && files.trees === undefined) {
    if (isOnlyBuilt)
      build.fail(`the server does not have the image ${quote(image)}. To build it, run "incus apply" in the directory of this file`);
    files.warn(build.problem(`nothing is built: the image ${quote(image)} is pulled instead`));
  }
  if (isOnlyBuilt) return { ...common, pull: '', source: null };
  return { ...common, pull, source: await server.sourceOf(image).catch((error: unknown) => named.fail(messageOf(error))) };
}
