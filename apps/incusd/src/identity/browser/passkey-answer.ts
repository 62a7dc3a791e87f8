import { z } from 'zod';
import { invalid } from '@incus/base/fault.js';

/** Of a body with a WebAuthn response, which has a few kilobytes. Strangers send some, and parts of others are stored. */
export const ANSWER_BYTES_MAX = 16 * 1024;

const Answer = z.object({ id: z.string(), response: z.object({ clientDataJSON: z.string() }) });
const ClientData = z.object({ challenge: z.string() });

/** What a WebAuthn response says of itself, before it is verified. @throws Fault `invalid` */
export function readAnswer(answer: unknown): { readonly credential: string; readonly challenge: string } {
  try {
    const { id, response } = Answer.parse(answer);
    const { challenge } = ClientData.parse(JSON.parse(Buffer.from(response.clientDataJSON, 'base64url').toString()));
    return { credential: id, challenge };
  } catch {
    throw invalid('Invalid WebAuthn response: it needs "id", and "response.clientDataJSON" with a challenge');
  }
}
