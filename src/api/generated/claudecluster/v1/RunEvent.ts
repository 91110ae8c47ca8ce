// Original file: proto/claudecluster.proto

import type { TaskStatusInput as _claudecluster_v1_TaskStatusInput, TaskStatusMessage as _claudecluster_v1_TaskStatusMessage } from '../../claudecluster/v1/TaskStatus.ts';

export interface RunEventInput {
  /**
   * {id, version} as JSON.
   */
  'started'?: (string);
  'stdout'?: (Buffer | Uint8Array | string);
  'stderr'?: (Buffer | Uint8Array | string);
  /**
   * Only exit_code is set, as a shell reports it.
   */
  'status'?: (_claudecluster_v1_TaskStatusInput | null);
  'event'?: "started"|"stdout"|"stderr"|"status";
}

export interface RunEventMessage {
  /**
   * {id, version} as JSON.
   */
  'started'?: (string);
  'stdout'?: (Buffer);
  'stderr'?: (Buffer);
  /**
   * Only exit_code is set, as a shell reports it.
   */
  'status'?: (_claudecluster_v1_TaskStatusMessage | null);
  'event'?: "started"|"stdout"|"stderr"|"status";
}
