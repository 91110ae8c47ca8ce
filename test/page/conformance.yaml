# Expected failures: tests of `@modelcontextprotocol/conformance` that need features this server does not have. Any
# other failure is a defect, and so is a listed test that passes.
server:
  # Tools, resources and prompts specific to the suite (`test_simple_text`, `test://static-text` and so on).
  - tools-call-simple-text
  - tools-call-image
  - tools-call-audio
  - tools-call-embedded-resource
  - tools-call-mixed-content
  - tools-call-with-logging
  - tools-call-error
  - tools-call-with-progress
  - tools-call-sampling
  - tools-call-elicitation
  - elicitation-sep1034-defaults
  - elicitation-sep1330-enums
  - resources-read-text
  - resources-read-binary
  - resources-templates-read
  - prompts-get-simple
  - prompts-get-with-args
  - prompts-get-embedded-resource
  - prompts-get-with-image
  # Completion of arguments: we have none.
  - completion-complete
  # Sessions of protocol versions before 2026-07-28. HTTP requests are stateless here; `subscriptions/listen` reports
  # changes.
  - resources-subscribe
  - resources-unsubscribe
  - server-sse-multiple-streams
