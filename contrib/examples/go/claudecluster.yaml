# Build first: CGO_ENABLED=0 GOOS=linux go build -o hello
name: hello
run: ./hello
port: 8080
health: /healthz
