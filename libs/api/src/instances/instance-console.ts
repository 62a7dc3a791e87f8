/** `/1.0/instances/{name}/console`. Fields are in the order of the contract. */

/** Message on the control socket of a console: `window-resize`. */
export interface InstanceConsoleControl {
  command: string;
  args: Record<string, string>;
}

/** `POST /1.0/instances/{name}/console`. */
export interface InstanceConsolePost {
  width: number;
  height: number;
  /** console, vga (SPICE; extension `console_vga_type`) or x-vnc (extension `x_console_vnc`). */
  type: string;
  /** Disconnects the connected client. Extension `console_force`. */
  force: boolean;
}
