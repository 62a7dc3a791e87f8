import type { PageCommand } from '../commands.js';
import { type Plan, type PlannedCommand, schedule } from '../plan.js';
import { ACCESS_PLANS } from './access.js';
import { CLUSTER_PLANS } from './clusters.js';
import { EXEMPTIONS } from './exemptions.js';
import { MOVING_PLANS } from './moving.js';
import { NETWORK_PLANS } from './networks.js';
import { SERVER_PLANS } from './server.js';
import { TASK_PLANS } from './tasks.js';
import { VM_PLANS } from './vms.js';

/** By the path of the page. */
export const PLANS: Readonly<Record<string, Plan>> = {
  ...TASK_PLANS,
  ...SERVER_PLANS,
  ...NETWORK_PLANS,
  ...ACCESS_PLANS,
  ...CLUSTER_PLANS,
  ...VM_PLANS,
  ...MOVING_PLANS,
};

export const commandsToRun = (page: string, commands: readonly PageCommand[]): PlannedCommand[] =>
  schedule(
    commands,
    PLANS[page]?.steps ?? [],
    EXEMPTIONS.filter((exemption) => exemption.page === page),
  );
