import { z } from 'zod';
import { HOOKS, PROTOCOLS, PURPOSES, STATES } from '@incus/drivers/network/other-firewalls/flow.js';

const text = z.string().optional();

const FlowSchema = z.object({
  purpose: z.enum(PURPOSES),
  family: z.literal([4, 6]),
  hook: z.enum(HOOKS),
  state: z.enum(STATES),
  iif: text,
  oif: text,
  isManaged: z.boolean().optional(),
  source: text,
  destination: text,
  protocol: z.enum(PROTOCOLS).optional(),
  ports: z.object({ first: z.int(), last: z.int() }).optional(),
  example: z.object({ source: text, destination: text, sourcePort: z.int().optional() }).optional(),
  label: text,
});

/** What the objects of a plan will need of a member's firewalls. */
export const PlannedTrafficSchema = z.object({
  needs: z.array(z.object({ owner: z.string(), flows: z.array(FlowSchema).readonly() })).readonly(),
});
