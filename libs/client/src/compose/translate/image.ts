import { messageOf } from '@incus/base/fault.js';
import type { ApplyObject } from '@incus/api/server/apply.js';
import { ARCHITECTURES } from '@incus/api/values/architecture.js';
import { quote } from '@incus/api/values/go-text.js';
import type { YamlValue } from '../yaml-value.js';
import { oneOf } from './known-keys.js';
import type { Stack } from './stack.js';

const BUILD_ADVICE = 'Build the image elsewhere, push it to a registry, and name it with "image"';

function pullOf(policy: YamlValue): ApplyObject['pull'] {
  // Asking at every apply is at least as often.
  if (/^(always|refresh|daily|weekly|every_\w+)$/.test(policy.text())) return 'always';
  if (policy.text() === 'build') policy.fail(`the server builds no images. ${BUILD_ADVICE}`);
  return oneOf(policy, ['always', 'never', 'missing', 'if_not_present']) === 'never' ? 'never' : '';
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

export async function imageOf(
  service: YamlValue,
  { server, files }: Stack,
): Promise<Pick<ApplyObject, 'image' | 'source' | 'pull' | 'architecture'>> {
  const [image, build] = [service.get('image'), service.get('build')];
  if (image.text() === '')
    return build.isGiven ? build.fail(`not supported without "image". ${BUILD_ADVICE}`) : service.fail('the service has no image');
  if (build.isGiven) files.warn(build.problem(`nothing is built: the image ${quote(image.text())} is pulled instead`));
  return {
    ...{ image: image.text(), pull: pullOf(service.get('pull_policy')), architecture: architectureOf(service.get('platform')) },
    source: await server.sourceOf(image.text()).catch((error: unknown) => image.fail(messageOf(error))),
  };
}
