import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid } from '@incus/base/fault.js';
import type { InstanceDriver } from '@incus/drivers/instance/driver.js';
import { type GraphicalConsole, hasScreen } from '@incus/drivers/instance/capabilities/graphical-console.js';
import { receiveStream, sendStream } from '@incus/drivers/instance/socket-stream.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { WebSocket } from 'ws';
import type { Caller } from '../../core/access/caller.js';
import { type EventHub, EventHubOf } from '../../core/events/event-hub.js';
import { keepAlive } from '../../core/events/events.upgrade.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { SecretSockets } from '../../core/operations/secret-sockets.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { consoleOperation } from './console-operation.js';

/** The graphical console of a VM, by SPICE or VNC. A SPICE client opens one connection for each channel, all with the same secret. */
@Injectable()
export class ScreenService {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @EventHubOf private readonly events: EventHub,
  ) {}

  /** A screenshot as PNG. @throws Fault `invalid` for an instance that has no screen or does not run */
  async picture(instance: InstanceRecord): Promise<Buffer> {
    const driver = this.driverOf(instance);
    this.runtime.requireHandle(instance.id);
    return driver.takeScreenshot(this.specs.known(instance));
  }

  /** The instance must be running. */
  async connect(caller: Caller, instance: InstanceRecord, type: 'vga' | 'x-vnc'): Promise<Operation> {
    const driver = this.driverOf(instance);
    const spec = this.specs.known(instance);
    // A browser cannot read why a websocket failed, so a VM without a VNC server is reported in the reply.
    if (type === 'x-vnc') (await driver.openVnc(spec)).destroy();
    const sockets = new SecretSockets<'0' | 'control'>(['0', 'control'], {
      '0': async (socket) => {
        const screen = await (type === 'vga' ? driver.openScreen(spec) : driver.openVnc(spec));
        if (socket.readyState !== socket.OPEN) return void screen.destroy();
        const stopPinging = keepAlive(socket);
        socket.once('close', () => {
          stopPinging();
          screen.destroy();
        });
        receiveStream(socket, screen);
        socket.resume();
        await sendStream(screen, socket, { marksEnd: type === 'vga' });
        socket.close();
      },
    });
    return this.operations.begin(
      caller,
      consoleOperation(instance, sockets, async (_operation, signal) => {
        try {
          await sockets.wait(['control'], signal);
          this.events.lifecycle(eventOf(caller, 'instance-console', instance, { type }));
          await ended(sockets.get('control'), signal);
        } finally {
          sockets.closeAll();
        }
      }),
    );
  }

  private driverOf({ type }: InstanceRecord): InstanceDriver & GraphicalConsole {
    const driver = this.runtime.driver(type);
    if (!hasScreen(driver)) throw invalid('VGA console is only supported by virtual machines');
    return driver;
  }
}

/** The client keeps this socket for as long as it shows the screen. */
function ended(control: WebSocket | undefined, signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    if (control === undefined || control.readyState !== control.OPEN) return resolve();
    const stopPinging = keepAlive(control);
    control.resume();
    control.once('close', () => {
      stopPinging();
      resolve();
    });
    signal.addEventListener('abort', () => reject(new Fault('internal', 'Cancelled')), { once: true });
  });
}
