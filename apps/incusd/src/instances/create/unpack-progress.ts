import { formatByteSize } from '@incus/api/values/units.js';
import type { ProgressReport } from '@incus/drivers/storage/contract/images.js';
import { clock } from '../../core/clock.js';
import type { Operation } from '../../core/operations/operation.js';

/** Clients redraw a line for every update, so a few per second are enough. */
const PROGRESS_INTERVAL_MS = 250;

/** Reports the progress of unpacking an image, in the format of Incus. */
export function unpackProgressOn(operation: Pick<Operation, 'updateMetadata'>): (report: ProgressReport) => void {
  let announcedAtMs = clock.nowMs();
  let isReadWhole = false;
  return (report) => {
    const nowMs = clock.nowMs();
    // 100% is reported immediately and only once, although files are still being written.
    const isNews = report.percent === 100 && !isReadWhole;
    if (nowMs - announcedAtMs < PROGRESS_INTERVAL_MS && !isNews) return;
    announcedAtMs = nowMs;
    isReadWhole = report.percent === 100;
    operation.updateMetadata(unpackProgress(report));
  };
}

function unpackProgress({ percent, bytesPerSecond }: ProgressReport): Record<string, unknown> {
  const speed = Math.round(bytesPerSecond);
  const perSecond = `${formatByteSize(speed)}/s`;
  const text = percent === undefined ? perSecond : `${Math.round(percent)}%${speed > 0 ? ` (${perSecond})` : ''}`;
  const share = percent === undefined ? {} : { percent: String(Math.round(percent)) };
  return {
    create_instance_from_image_unpack_progress: `Unpacking image: ${text}`,
    progress: { ...share, speed: String(speed), stage: 'create_instance_from_image_unpack' },
  };
}
