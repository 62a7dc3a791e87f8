import { setTimeout as pause } from 'node:timers/promises';
import { connectToSocket } from '../../../host/sockets/unix-connection.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { agentIsOffline } from '../agent/agent-connections.js';
import { AGENT_DEVICE, type AgentDevices, type GuestAgents } from '../guest-agents.js';
import { Hotplug } from './hotplug.js';
import { filesOf, type QemuPaths } from '../process/vm-start.js';
import type { RunningVm } from '../process/running-vm.js';

const LOOK_MS = 100;

/** Keeps host and agent connected while a VM is saved, restored and moved. */
export class AgentLinks {
  constructor(
    private readonly paths: QemuPaths,
    private readonly agents: GuestAgents | undefined,
  ) {}

  isUp(machine: RunningVm, spec: VmSpec): Promise<boolean> {
    return machine.hasAgent(async () => {
      // A daemon that died while it saved the VM has left it without the device.
      await this.plug(machine, spec);
      return (await this.agents?.isReady(spec)) ?? false;
    });
  }

  /** Waits for an agent that is on its way back. @throws Fault when it does not run */
  async require(machine: RunningVm, spec: VmSpec): Promise<GuestAgents> {
    if (this.agents === undefined) throw agentIsOffline();
    while (!(await this.isUp(machine, spec))) {
      if (!machine.isAgentReturning) throw await this.agents.whyOffline(spec);
      await pause(LOOK_MS);
    }
    return this.agents;
  }

  /**
   * For a guest that runs again after its memory was saved or sent. Never fails: the guest may have no agent, and the next request
   * that needs one tries again and reports the error.
   * @param prepared The devices that this start has made already.
   */
  async restore(machine: RunningVm, spec: VmSpec, prepared?: AgentDevices): Promise<void> {
    machine.replugAgent();
    await this.plug(machine, spec, prepared).catch(() => undefined);
    void this.agents?.announceHost(spec).catch(() => undefined);
  }

  /** Does nothing where the guest has the device. */
  private plug(machine: RunningVm, spec: VmSpec, prepared?: AgentDevices): Promise<void> {
    return machine.plugOnce(async () => {
      const live = new Hotplug(machine.monitor, false);
      if (this.agents === undefined || (await live.has(AGENT_DEVICE))) return;
      const agent = prepared ?? (await this.agents.prepare(spec));
      if (agent.canBeSaved) return;
      machine.replugAgent();
      await live.addAgent(agent, (socket) => connectToSocket(filesOf(this.paths, machine.key).folder, socket, { isForOther: true }));
    });
  }
}
