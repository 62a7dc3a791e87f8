import { type Stack, STACKS_EXTENSION } from '@incus/api/server/stack.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import { quoted } from '../../output/go-text.js';

export const STACK_USAGE = '[<remote>:]<stack>';
export const SERVICES_USAGE = `${STACK_USAGE} [<service>...]`;

export async function namedStack(
  cli: Cli,
  argument = '',
): Promise<{ client: IncusClient; remote: string; url: string; read: () => Promise<Stack> }> {
  const { client, remote, name } = await cli.resource(argument);
  if (name === '') throw new Error('Missing stack name');
  await client.requireExtension(STACKS_EXTENSION);
  const url = path`/1.0/x-stacks/${name}`;
  return { client, remote, url, read: async () => (await client.get<Stack>(url)).value };
}

/** @throws Error that lists the services */
export function namedService<T extends { readonly name: string }>(services: readonly T[], name: string): T {
  const found = services.find((one) => one.name === name);
  if (found !== undefined) return found;
  throw new Error(`The stack has no service ${quoted(name)}. It has: ${services.map((one) => one.name).join(', ') || 'none'}`);
}
