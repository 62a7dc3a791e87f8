/** Files that the client sends along in `oci.files`: secrets, configs, and mounts of files that the server cannot reach. */
import type { OciFile } from '@incus/api/instances/oci-files.js';
import { quote } from '@incus/api/values/go-text.js';
import type { YamlValue } from '../yaml-value.js';
import { modeOf } from '../load/scalars.js';
import { numberOf, requireKnownKeys } from './known-keys.js';
import type { Stack } from './stack.js';

export const SENT_BYTES_MAX = 512 * 1024;

const READABLE = 0o444;
const EXECUTABLE = 0o111;
const SOURCE_ADVICE = 'Give it "file" or "environment" instead';

export const base64Of = (bytes: Uint8Array): string => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''));

function contentOf(declared: YamlValue, { files }: Stack): Pick<OciFile, 'content' | 'mode'> {
  const [file, content, variable] = [declared.get('file'), declared.get('content'), declared.get('environment')];
  requireKnownKeys(declared, ['name', 'file', 'content', 'environment', 'labels', 'external']);
  if (declared.get('external').flag()) declared.get('external').fail(`only Swarm has these. ${SOURCE_ADVICE}`);
  if (content.isGiven) return { content: base64Of(new TextEncoder().encode(content.text())), mode: READABLE };
  if (variable.isGiven) variable.fail(`the variable ${variable.text()} is not set. Set it, or add it to .env`);
  if (!file.isGiven) declared.fail(`it has no content. ${SOURCE_ADVICE}`);
  const path = files.resolve(file.directory, file.text());
  const { kind, size, mode } = files.stat(path) ?? file.fail(`${path} does not exist`);
  if (kind !== 'file' || size > SENT_BYTES_MAX) file.fail(`${path} must be a file of at most 512 KiB. Mount it under "volumes" instead`);
  return { content: base64Of(files.read(path)), mode: READABLE | (mode & EXECUTABLE) };
}

/** The secrets and configs of a service. */
export const grantedFiles = (service: YamlValue, stack: Stack): OciFile[] =>
  Object.entries({ secrets: '/run/secrets/', configs: '/' }).flatMap(([kind, directory]) =>
    service
      .get(kind)
      .items()
      .map((entry) => {
        requireKnownKeys(entry, ['source', 'target', 'uid', 'gid', 'mode']);
        const source = entry.get('source').text();
        const declared = stack.root.get(kind).entries().get(source) ?? entry.fail(`${quote(source)} is not listed under "${kind}"`);
        const [target, { content, mode }] = [entry.get('target').text() || source, contentOf(declared, stack)];
        return {
          ...{ path: target.startsWith('/') ? target : directory + target, content },
          ...{
            mode: entry.get('mode').isGiven ? modeOf(entry.get('mode')) : mode,
            uid: numberOf(entry.get('uid')),
            gid: numberOf(entry.get('gid')),
          },
        };
      }),
  );
