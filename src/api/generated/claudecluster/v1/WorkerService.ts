// Original file: proto/claudecluster.proto

import type { MethodDefinition } from '@grpc/proto-loader'
import type { DocumentInput as _claudecluster_v1_DocumentInput, DocumentMessage as _claudecluster_v1_DocumentMessage } from '../../claudecluster/v1/Document.ts';

export interface WorkerServiceDefinition {
  Ask: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
  Attach: MethodDefinition<_claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentInput, _claudecluster_v1_DocumentMessage, _claudecluster_v1_DocumentMessage>
}
