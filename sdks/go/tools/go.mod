module github.com/ticketrail/ticketrail/sdks/go/tools

go 1.25.0

require (
	github.com/bufbuild/protocompile v0.14.1
	golang.org/x/mod v0.36.0
	google.golang.org/protobuf v1.36.11
)

require golang.org/x/sync v0.8.0 // indirect
