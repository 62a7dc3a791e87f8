/** What a stack has beside its instances and their data. It is one line of `index.yaml` in the backup of each service. */
import { APPLY_CONDITIONS } from '@incus/api/server/apply.js';
import { z } from 'zod';
import { stackSourceOrNull } from '@incus/api/server/stack-source.schema.js';
import type { View } from '@incus/db/store/store.types.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { findStack } from '@incus/db/repositories/stacks/stacks.repository.js';
import { findStackSource, listStackRevisions } from '@incus/db/repositories/stacks/stack-revisions.repository.js';
import { findNetwork } from '@incus/db/repositories/networks/networks.repository.js';
import { listPortsOfInstance } from '@incus/db/repositories/networks/mesh.repository.js';
import { readIndex } from '@incus/drivers/restic/restore-volume.js';
import { jsonOf } from '@incus/drivers/restic/restic-complaints.js';
import { invalid } from '@incus/base/fault.js';
import { objectsOfStacks } from '../../../projects/stacks/stack-objects.js';
import { markPrefix } from '../../../projects/stacks/object-names.js';
import { stackOf } from '../../../projects/stacks/workloads.js';
import type { FoundBackup } from './backup-catalog.js';
import { type StackImage, StackImageSchema } from './stored-images.js';
import { policyRowsOf } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import { NetworkForwardPutSchema } from '@incus/api/networks/network-forward.schema.js';
import { NetworkLoadBalancerPutSchema } from '@incus/api/networks/network-load-balancer.schema.js';
import { forwardsOf } from '../../../projects/stacks/forward-rule.js';

const names = z.array(z.string());

const WrittenSchema = z.object({
  config: names,
  devices: z.record(z.string(), names),
  routes: names.optional(),
  depends_on: names.optional(),
  waits_for: z.record(z.string(), z.enum(APPLY_CONDITIONS)).optional(),
  restarts_with: names.optional(),
  runsOnce: z.boolean().optional(),
});

const ForwardSchema = z.intersection(
  NetworkForwardPutSchema,
  z.object({
    service: z.string(),
    image: z.string(),
    // An ID says nothing on a different server.
    network: z.object({ name: z.string() }).transform(({ name }) => ({ id: 0, name })),
    listenAddress: z.string(),
    balancer: NetworkLoadBalancerPutSchema.optional(),
    target: z.string(),
  }),
);

const DefinitionSchema = z.object({
  networks: z.array(z.object({ name: z.string(), type: z.string(), description: z.string(), config: z.record(z.string(), z.string()) })),
  addresses: z.array(z.object({ instance: z.string(), device: z.string(), ipv4: z.string().nullable(), ipv6: z.string().nullable() })),
  written: z.record(z.string(), WrittenSchema),
  source: stackSourceOrNull,
  author: z.string(),
  images: z.array(StackImageSchema).default([]),
  /** The keys of the stack. Release 0.4.0 stored none. */
  policy: z.array(z.object({ key: z.string(), value: z.string(), isAdopted: z.union([z.literal(0), z.literal(1)]) })).optional(),
  /** The forwards and load balancers that led to its services. Release 0.4.0 stored none. */
  forwards: z.array(ForwardSchema).default([]),
});

export type StackDefinition = z.infer<typeof DefinitionSchema>;

export function definitionLine(view: View, service: InstanceRecord, set: string, images: readonly StackImage[]): string {
  const record = findStack(view, service.project, set);
  const [latest] = listStackRevisions(view, record?.id ?? 0);
  const definition: Record<keyof StackDefinition, unknown> = {
    networks: objectsOfStacks(view, markPrefix(service.project, set), ['network'])
      .flatMap(({ stored }) => findNetwork(view, service.location, stored.project, stored.name) ?? [])
      .map(({ name, type, description, config }) => ({ name, type, description, config })),
    addresses: stackOf(view, service).flatMap(({ id, name: instance }) =>
      listPortsOfInstance(view, id).map(({ device, ipv4, ipv6 }) => ({ instance, device, ipv4, ipv6 })),
    ),
    written: record?.written ?? {},
    source: findStackSource(view, record?.id ?? 0, latest?.revision ?? 0),
    author: latest?.author ?? '',
    images,
    policy: policyRowsOf(view, record?.id ?? 0),
    forwards: stackOf(view, service).flatMap((one) => forwardsOf(view, one)),
  };
  return `x_stack: ${Buffer.from(JSON.stringify(definition)).toString('base64')}\n`;
}

/** @throws Fault `invalid` */
export async function readDefinition({ restic, backup }: FoundBackup, signal: AbortSignal): Promise<StackDefinition> {
  const line = /^x_stack: (.*)$/m.exec((await readIndex(restic, backup.id, signal)).toString())?.[1] ?? '';
  const definition = DefinitionSchema.safeParse(jsonOf(Buffer.from(line, 'base64').toString())).data;
  if (definition === undefined) throw invalid('The backup has no valid definition of its stack');
  return definition;
}
