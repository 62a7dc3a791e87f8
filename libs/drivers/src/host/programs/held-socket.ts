import { Socket } from 'node:net';

/**
 * A socket that reads nothing until it is released. A plain one emits `end` and `close` as soon as a silent peer has gone, so an owner who
 * gets it later waits for ever. `pause()` would also keep the owner's `data` listener from starting the flow.
 */
export class HeldSocket extends Socket {
  private isHeld = true;

  release(): void {
    this.isHeld = false;
    if (!this.destroyed) this._read(this.readableHighWaterMark);
  }

  override _read(size: number): void {
    if (!this.isHeld) super._read(size);
  }
}
