import { get as getPlain, type IncomingMessage } from 'node:http';
import { get as getSecure } from 'node:https';
import { createInterface } from 'node:readline';
import type { EtcdTls } from './etcd-api.js';

/** Before version 3.6, etcd names its quota only in its metrics. @returns Undefined if the endpoint serves none, as a proxy may not. */
export async function quotaInMetrics(endpoint: string, { ca, certificate, key }: EtcdTls, timeoutMs: number): Promise<number | undefined> {
  const options = {
    agent: false,
    signal: AbortSignal.timeout(timeoutMs),
    ca: ca || undefined,
    cert: certificate || undefined,
    key: key || undefined,
  };
  const reply = await new Promise<IncomingMessage>((resolve, reject) => {
    (endpoint.startsWith('https:') ? getSecure : getPlain)(`${endpoint}/metrics`, options, resolve).on('error', reject);
  });
  let quota: number | undefined;
  const lines = createInterface({ input: reply }).on('error', () => undefined);
  lines.on('line', (line) => void (line.startsWith('etcd_server_quota_backend_bytes ') && (quota = Number(line.split(' ')[1]))));
  await new Promise((resolve) => reply.once('close', resolve));
  return quota;
}
