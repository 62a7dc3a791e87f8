import { join } from 'node:path';
import { Fault, messageOf } from '@incus/base/fault.js';
import { readFileSync } from '../host/lanes/blocking.js';
import type { OvsdbRemote } from './ovsdb-connection.js';

type Certificates = NonNullable<OvsdbRemote['tls']>;

/** Completes the configured PEM texts from the files that Incus reads. What is found in neither place is empty. */
export function ovnCertificates({ ca, cert, key }: Certificates, dir = '/etc/ovn'): Certificates {
  const read = (name: string): string => readIfPresent(join(dir, name));
  return { ca: ca || read('ovn-central.crt'), cert: cert || read('cert_host'), key: key || read('key_host') };
}

function readIfPresent(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return '';
    throw new Fault('internal', `Cannot read the default OVN certificate "${path}": ${messageOf(error)}`, {}, { cause: error });
  }
}
