// Generate writes the SDK's private protobuf code to stdout. Its argument is the folder proto/.
//
// Go's protobuf runtime has one registry for each process, and panics at start if two packages register the same file or
// message. So the messages that the SDK uses are copied into one file of another protobuf package. Neither name is sent.
package main

import (
	"context"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile"
	gengo "google.golang.org/protobuf/cmd/protoc-gen-go/internal_gengo"
	"google.golang.org/protobuf/compiler/protogen"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/pluginpb"
)

const (
	public    = "ticketrail.v1"
	private   = "ticketrail.gosdk.wire"
	goPackage = "github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// calls has the methods that the SDK calls, by the file of their service.
var calls = map[string][]protoreflect.Name{
	"ticketrail/v1/admin_service.proto":   {"GetQueue"},
	"ticketrail/v1/cluster_service.proto": {"GetCluster"},
	"ticketrail/v1/commit_service.proto":  {"Commit"},
	"ticketrail/v1/queue_service.proto":   {"Enqueue", "Receive", "Settle", "Extend", "Get", "Cancel", "Reschedule"},
	"ticketrail/v1/saga_service.proto":    {"StartSaga", "CompleteStep", "CancelSaga", "GetSaga"},
	"ticketrail/v1/schedule_service.proto": {
		"PutSchedule", "GetSchedule", "ListSchedules", "PauseSchedule", "ResumeSchedule", "TriggerSchedule", "DeleteSchedule",
	},
	"ticketrail/v1/topic_service.proto": {"Publish"},
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: generate PROTO_DIR")
	}
	code, err := generate(os.Args[1])
	if err == nil {
		_, err = fmt.Print(code)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func generate(dir string) (string, error) {
	compiler := protocompile.Compiler{
		Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{ImportPaths: []string{dir}}),
	}
	files, err := compiler.Compile(context.Background(), slices.Sorted(maps.Keys(calls))...)
	if err != nil {
		return "", err
	}
	copied := &copier{seen: map[protoreflect.FullName]bool{}, file: &descriptorpb.FileDescriptorProto{
		Name:    new("ticketrail/gosdk/wire.proto"),
		Package: new(private),
		Syntax:  new("proto3"),
		Options: &descriptorpb.FileOptions{GoPackage: new(goPackage)},
	}}
	var paths []string
	for _, file := range files {
		service := file.Services().Get(0)
		for _, name := range calls[file.Path()] {
			method := service.Methods().ByName(name)
			if method == nil {
				return "", fmt.Errorf("expected the method %s in %s, but it has none", name, service.FullName())
			}
			copied.add(method.Input())
			copied.add(method.Output())
			paths = append(paths, fmt.Sprintf("Method%s = \"/%s/%[1]s\"", name, service.FullName()))
		}
	}
	plugin, err := protogen.Options{}.New(&pluginpb.CodeGeneratorRequest{
		FileToGenerate: []string{copied.file.GetName()},
		ProtoFile:      append(copied.imports, copied.file),
	})
	if err != nil {
		return "", err
	}
	out := gengo.GenerateFile(plugin, plugin.FilesByPath[copied.file.GetName()])
	out.P("// The paths of the methods that the SDK calls.\nconst (\n", strings.Join(paths, "\n"), "\n)")
	code, err := out.Content()
	return string(code), err
}

// A copier collects types, and all that they refer to, in one file.
type copier struct {
	file    *descriptorpb.FileDescriptorProto
	imports []*descriptorpb.FileDescriptorProto
	seen    map[protoreflect.FullName]bool
}

func (c *copier) add(kind protoreflect.Descriptor) {
	if c.seen[kind.FullName()] {
		return
	}
	c.seen[kind.FullName()] = true
	if from := kind.ParentFile(); from.Package() != public {
		if !slices.Contains(c.file.Dependency, from.Path()) {
			c.file.Dependency = append(c.file.Dependency, from.Path())
			c.imports = append(c.imports, protodesc.ToFileDescriptorProto(from))
		}
		return
	}
	// A nested type, such as the entry of a map, is copied with the message around it.
	_, topLevel := kind.Parent().(protoreflect.FileDescriptor)
	switch kind := kind.(type) {
	case protoreflect.EnumDescriptor:
		if topLevel {
			c.file.EnumType = append(c.file.EnumType, protodesc.ToEnumDescriptorProto(kind))
		}
	case protoreflect.MessageDescriptor:
		if topLevel {
			c.file.MessageType = append(c.file.MessageType, renamed(protodesc.ToDescriptorProto(kind)))
		}
		for i := range kind.Fields().Len() {
			if field := kind.Fields().Get(i); field.Message() != nil {
				c.add(field.Message())
			} else if field.Enum() != nil {
				c.add(field.Enum())
			}
		}
	}
}

// renamed makes the fields of a message refer to the copies.
func renamed(message *descriptorpb.DescriptorProto) *descriptorpb.DescriptorProto {
	for _, field := range message.Field {
		if name, ok := strings.CutPrefix(field.GetTypeName(), "."+public+"."); ok {
			field.TypeName = new("." + private + "." + name)
		}
	}
	for _, nested := range message.NestedType {
		renamed(nested)
	}
	return message
}
