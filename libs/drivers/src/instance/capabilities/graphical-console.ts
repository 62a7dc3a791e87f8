import type { Duplex } from 'node:stream';
import type { InstanceDriver } from '../driver.js';
import type { InstanceSpec } from '../spec/instance-spec.js';

/** Ability to show an instance's screen. */
export interface GraphicalConsole {
  /** A connection that speaks SPICE. A client opens several for one session. */
  openScreen(spec: InstanceSpec): Promise<Duplex>;
  /** A connection that speaks VNC (RFB) without a password. @throws Fault `invalid` if the running instance has no VNC server */
  openVnc(spec: InstanceSpec): Promise<Duplex>;
  /** A screenshot, as PNG. */
  takeScreenshot(spec: InstanceSpec): Promise<Buffer>;
}

export const hasScreen = (driver: InstanceDriver): driver is InstanceDriver & GraphicalConsole => 'openScreen' in driver;
