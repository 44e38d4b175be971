module github.com/ticketrail/ticketrail/sdks/go/tools

go 1.27.0

require (
	github.com/bufbuild/protocompile v0.14.1
	golang.org/x/exp v0.0.0-20261211212107-2c960c75c82f
	golang.org/x/mod v0.44.0
	google.golang.org/protobuf v1.36.12
)

require (
	golang.org/x/sync v0.25.0 // indirect
	golang.org/x/tools v0.54.0 // indirect
)
