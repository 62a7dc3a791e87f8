/** The command of a service, its surroundings, and its checks and restarts. */
import { joinWords } from '@incus/base/shell-words.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { durationSeconds } from '@incus/api/values/durations.js';
import { quote } from '@incus/api/values/go-text.js';
import type { YamlValue } from '../yaml-value.js';
import { commandWords } from '../load/command-words.js';
import { given, numberOf, oneOf, prefixed, requireKnownKeys, sizeOf } from './known-keys.js';
import type { Stack } from './stack.js';

function wordsOf(value: YamlValue): string[] {
  if (value.kind === 'list') return value.texts();
  const { words, rest } = commandWords(value.text()) ?? value.fail('a quote is not closed');
  if (rest !== '') value.fail(`no shell runs it, so it would end before ${quote(rest[0]!)}. Use sh -c "...", or quote that character`);
  return words;
}

/** `entrypoint` replaces the image's command too. `command` alone keeps the image's entry point. */
function commandKeys(service: YamlValue): ConfigMap {
  const entrypoint = service.get('entrypoint');
  const command = wordsOf(service.get('command'));
  if (!entrypoint.isGiven) return given({ 'oci.command': joinWords(command) });
  const words = [...wordsOf(entrypoint).filter((word, at) => word !== '' || at > 0), ...command];
  return words.length > 0 ? { 'oci.entrypoint': joinWords(words) } : entrypoint.fail('an empty entrypoint needs a command');
}

function environmentKeys(environment: YamlValue): ConfigMap {
  const all = Object.entries(environment.map((value) => (value.isGiven ? value : undefined)).textMap());
  const needsJson = (text: string): boolean => text === '' || /[\n\r]/.test(text);
  const special = all.filter(([, text]) => needsJson(text)).sort(([a], [b]) => (a < b ? -1 : 1));
  const config = prefixed('environment.', Object.fromEntries(all.filter(([, text]) => !needsJson(text))));
  if (special.length === 0) return config;
  return { ...config, 'oci.environment': JSON.stringify(Object.fromEntries(special)) };
}

function userKeys(user: YamlValue): ConfigMap {
  // As `${UID}:${GID}` reads without these variables.
  const text = user.text().replace(/:$/, '').replace(/^:/, '0:');
  return given({ 'oci.user': text });
}

const secondsOf = (value: YamlValue): number => durationSeconds(value.text()) ?? value.fail('expected a duration such as 30s or 1m30s');

/** The longest pause between two checks during the start period. */
const START_INTERVAL_SECONDS = 5;

function healthKeys(check: YamlValue): ConfigMap {
  const timing = ['interval', 'timeout', 'retries', 'start_period'];
  requireKnownKeys(check, ['test', 'disable', 'start_interval', ...timing]);
  const [test, interval, startInterval] = [check.get('test'), check.get('interval'), check.get('start_interval')];
  const [form, ...words] = test.kind === 'scalar' ? ['CMD-SHELL', test.text()] : test.texts();
  if (check.get('disable').flag() || form === 'NONE') return { 'healthcheck.disabled': 'true' };
  if (form !== undefined && ((form !== 'CMD' && form !== 'CMD-SHELL') || words.length === 0))
    test.fail('expected CMD or CMD-SHELL with a command, or NONE');
  if (
    startInterval.isGiven &&
    secondsOf(startInterval) < Math.min(START_INTERVAL_SECONDS, interval.isGiven ? secondsOf(interval) : Infinity)
  )
    startInterval.fail(`during the start period, checks run every ${START_INTERVAL_SECONDS}s. Remove it, or shorten "interval"`);
  // Docker takes 0 as not set.
  const times = timing.map(
    (key) =>
      [
        key,
        check
          .get(key)
          .text()
          .replace(key === 'start_period' ? '' : /^0s?$/, ''),
      ] as const,
  );
  return prefixed(
    'healthcheck.',
    given({ command: form === 'CMD' ? JSON.stringify(words) : words.join(' '), ...Object.fromEntries(times) }),
  );
}

/** `deploy.restart_policy` wins. Only Swarm reads its `delay` and `window`. */
function restartPolicy(service: YamlValue): YamlValue {
  const policy = service.get('deploy').get('restart_policy');
  if (!policy.isGiven) return service.get('restart');
  requireKnownKeys(policy, ['condition', 'max_attempts', 'delay', 'window']);
  const condition = oneOf(policy.get('condition'), ['none', 'no', 'on-failure', 'any', 'always', 'unless-stopped']);
  if (condition === 'on-failure') return policy.with(`on-failure:${numberOf(policy.get('max_attempts'))}`);
  return policy.with(condition.replace(/^(any)?$/, 'always').replace('none', 'no'));
}

function restartKeys(value: YamlValue): ConfigMap {
  const policy = value.text().replace(/:0$/, '');
  if (['', 'no', 'false'].includes(policy)) return { 'boot.autostart': 'false' };
  if (/^on-failure(:\d+)?$/.test(policy)) {
    return { 'boot.autostart': 'false', 'boot.autorestart': 'true', 'boot.autorestart.policy': policy };
  }
  oneOf(value, ['no', 'always', 'unless-stopped', 'on-failure']);
  return given({
    'boot.autostart': policy === 'always' && 'true',
    'boot.autorestart': 'true',
    'boot.autorestart.policy': 'always',
  });
}

function logKeys(logging: YamlValue, { files }: Stack): ConfigMap {
  const options = logging.get('options');
  requireKnownKeys(logging, ['driver', 'options']);
  const driver = oneOf(
    logging.get('driver'),
    ['json-file', 'local', 'none'],
    'The server keeps the output in files: remove it, and read them with "incus stack logs"',
  );
  if (driver === 'none') {
    files.warn(
      logging.get('driver').problem('the output log cannot be turned off, so it gets its smallest size: about the last 8 KiB are kept'),
    );
    return { 'oci.log.size': '4KiB', 'oci.log.files': '1' };
  }
  requireKnownKeys(options, ['max-size', 'max-file']);
  return given({ 'oci.log.size': sizeOf(options.get('max-size')), 'oci.log.files': options.get('max-file').text() });
}

export function processKeys(service: YamlValue, stack: Stack): ConfigMap {
  const grace = service.get('stop_grace_period');
  return {
    ...restartKeys(restartPolicy(service)),
    ...commandKeys(service),
    ...environmentKeys(service.get('environment')),
    ...userKeys(service.get('user')),
    ...healthKeys(service.get('healthcheck')),
    ...logKeys(service.get('logging'), stack),
    ...given({
      'oci.cwd': service.get('working_dir').text(),
      'oci.groups': service
        .get('group_add')
        .texts()
        .filter((group) => group !== '')
        .join(','),
      'oci.stop_signal': service.get('stop_signal').text(),
      'boot.host_shutdown_timeout': grace.isGiven && String(secondsOf(grace)),
    }),
  };
}
