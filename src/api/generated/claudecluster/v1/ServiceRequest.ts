// Original file: proto/claudecluster.proto


export interface ServiceRequestInput {
  'service'?: (string);
}

export interface ServiceRequestMessage {
  'service': (string);
}
