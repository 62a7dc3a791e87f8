import { Injectable } from '@nestjs/common';
import { ReadyRoom } from '@incus/db/repositories/admission/ready-room.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { CapturedChange } from '@incus/db/store/capture.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Commit } from '@incus/db/store/store.types.js';
import { projectIdOfInstance, usageChangesOf } from '@incus/db/repositories/projects/project-counts.repository.js';
import { StoreOf } from '../../core/store.port.js';

/** Changes of these are rare, and can outdate the instances of any project. */
const SHARED_TABLES = /^(images|profiles|projects)(_|$)|^(nodes|networks|storage_pools)(_config)?$|^config$/;

/** The room of each project that keeps instances ready. It is read again only after a commit that concerns such a project. */
@Injectable()
export class ReadyRooms {
  private readonly rooms = new Map<string, ReadyRoom>();

  constructor(@StoreOf private readonly store: Store) {}

  of(project: string): ReadyRoom {
    const room = this.rooms.get(project) ?? this.store.readNow((view) => new ReadyRoom(view, getProject(view, project)));
    this.rooms.set(project, room);
    return room;
  }

  forget(): void {
    this.rooms.clear();
  }

  /** Whether a commit may change the room of these projects, or outdate their instances. */
  isConcerned({ changes }: Commit, projectIds: ReadonlySet<number>): boolean {
    return this.store.readNow((view) =>
      changes.some((change) => isShared(change) || projectsOf(view, change).some((id) => id === undefined || projectIds.has(id))),
    );
  }
}

/** Each creation notes the use of its image. */
const isShared = ({ table, before, after }: CapturedChange): boolean =>
  SHARED_TABLES.test(table) && !(table === 'images' && before !== undefined && after !== undefined);

/** Undefined stands for any project. */
function projectsOf(view: View, change: CapturedChange): (number | undefined)[] {
  if (change.table === 'instances') return [change.before, change.after].flatMap((row) => (row ? [Number(row['project_id'])] : []));
  return usageChangesOf(view, change).flatMap((one) => {
    if (one.of === 'rest') return [one.projectId];
    return one.of === 'instance' ? (projectIdOfInstance(view, one.id) ?? []) : [];
  });
}
