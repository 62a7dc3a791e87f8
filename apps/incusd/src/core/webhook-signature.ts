import { createHmac } from 'node:crypto';
import { clock } from './clock.js';

/**
 * Headers by which the receiver can tell who sent a body, as Standard Webhooks describes.
 * @param secret `whsec_` and the key in Base64.
 * @param id Identifies the message. It is stable across retries.
 */
export function signatureHeaders(secret: string, id: string, body: string): Record<string, string> {
  const timestamp = String(Math.floor(clock.nowMs() / 1000));
  const key = Buffer.from(secret.replace(/^whsec_/, ''), 'base64');
  const signature = createHmac('sha256', key).update(`${id}.${timestamp}.${body}`).digest('base64');
  return { 'webhook-id': id, 'webhook-timestamp': timestamp, 'webhook-signature': `v1,${signature}` };
}
