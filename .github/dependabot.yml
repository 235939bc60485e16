version: 2
updates:
  - package-ecosystem: cargo
    directories:
      - /
      - /examples/firmware
      - /examples/grpc
      - /examples/templates
      - /examples/templates/esp32c3
      - /examples/templates/product
      - /fuzz
    schedule:
      interval: monthly
    groups:
      compatible:
        update-types: [minor, patch]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]
  - package-ecosystem: docker
    directory: /
    schedule:
      interval: monthly
